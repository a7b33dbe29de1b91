package savepoint

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

// Description describes a snapshot. Its JSON form is stable.
type Description struct {
	Location      string    `json:"location"` // folder of the _metadata: an absolute path or a URI
	Type          string    `json:"type"`     // checkpoint, savepoint-canonical or savepoint-native
	FormatVersion uint32    `json:"format-version"`
	ClusterID     string    `json:"cluster-id,omitempty"`
	JobID         string    `json:"job-id,omitempty"`
	JobName       string    `json:"job-name,omitempty"`
	CheckpointID  uint64    `json:"checkpoint-id"`
	Kind          string    `json:"kind"` // reason for taking it, such as checkpoint or savepoint
	TriggeredAt   time.Time `json:"triggered-at"`
	DurationMs    int64     `json:"duration-ms"`

	MetadataBytes int64      `json:"metadata-bytes"`
	Bytes         int64      `json:"bytes"` // size of operator state and runs, each run counted once
	Files         int        `json:"files"`
	SelfContained bool       `json:"self-contained"` // can be moved as a folder
	RefersTo      []string   `json:"refers-to"`      // other folders that it needs, sorted
	Operators     []Operator `json:"operators"`      // sorted by uid
}

// Operator describes the state of one operator in a snapshot.
type Operator struct {
	UID         string  `json:"uid"`
	Parallelism int     `json:"parallelism"`
	KeyType     string  `json:"key-type,omitempty"` // of a keyed operator, if it is known
	States      []State `json:"states"`             // sorted by name
	Runs        int     `json:"runs"`               // of all subtasks, each counted once
	Entries     uint64  `json:"entries"`            // in the runs, including overwritten entries and tombstones
	Bytes       int64   `json:"bytes"`              // size of operator state and runs, each run counted once
	Overlap     int     `json:"overlap"`            // highest number of runs that may contain the same key
	InFlight    uint64  `json:"in-flight-records"`  // of an unaligned checkpoint
	Ended       int     `json:"ended"`              // subtasks whose input has ended
}

// State describes one state in a snapshot.
type State struct {
	Name          string `json:"name"`
	Kind          string `json:"kind"`         // such as value, map, timer, union_list
	ID            uint32 `json:"id,omitempty"` // id in the runs; 0: operator state
	Type          string `json:"type"`         // of the value or element, if it is known
	NamespaceType string `json:"namespace-type,omitempty"`
	Versions      int    `json:"versions"`          // number of schemas that its values may have
	Entries       int    `json:"entries,omitempty"` // of operator state
}

// Describe describes the snapshot at path. It reads only _metadata.
func Describe(ctx context.Context, path string) (Description, error) {
	s, err := wrap(snapshot.OpenFile(ctx, path, metapb.MetadataFile))
	if err != nil {
		return Description{}, err
	}
	return s.Describe(), s.Close()
}

// Describe describes the snapshot.
func (s *Snapshot) Describe() Description {
	m := s.raw.Meta
	d := Description{
		Location: s.raw.Folder, Type: typeOf(m), FormatVersion: m.FormatVersion,
		ClusterID: m.ClusterId, JobID: m.JobId, JobName: m.JobName,
		CheckpointID: m.CheckpointId, Kind: stream.BarrierKind(m.Kind).String(),
		TriggeredAt: time.UnixMilli(m.TriggeredAtMs).UTC(), DurationMs: m.DurationMs,
		MetadataBytes: s.raw.Size, SelfContained: m.SelfContained, RefersTo: []string{}, Operators: []Operator{},
	}
	seen := map[string]bool{}
	for _, op := range m.Operators {
		o := describeOperator(m, op)
		for _, sub := range op.Subtasks {
			for _, r := range sub.Runs {
				if r.BasePath != "" {
					d.RefersTo = append(d.RefersTo, r.BasePath)
				}
				if at := r.BasePath + "\x00" + r.Id; !seen[at] {
					seen[at] = true
					o.Runs++
					o.Entries += r.Entries
					o.Bytes += int64(r.Bytes)
					d.Files += len(r.Files)
				}
			}
		}
		o.Bytes += int64(metapb.OperatorStateBytes(op))
		d.Bytes += o.Bytes
		d.Operators = append(d.Operators, o)
	}
	if d.Files > 0 && !m.SelfContained {
		d.RefersTo = append(d.RefersTo, s.Base())
	}
	slices.Sort(d.RefersTo)
	d.RefersTo = slices.Compact(d.RefersTo)
	return d
}

func typeOf(m *metapb.CheckpointMetadata) string {
	switch {
	case !m.SelfContained:
		return "checkpoint"
	case m.Type == metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE:
		return "savepoint-native"
	}
	return "savepoint-canonical"
}

func describeOperator(m *metapb.CheckpointMetadata, op *metapb.OperatorSnapshot) Operator {
	o := Operator{UID: op.Uid, Parallelism: int(op.Parallelism), KeyType: typeText(op.KeySchema), States: []State{}}
	names := map[uint32]string{}
	for _, id := range m.StateIds {
		if id.Uid == op.Uid {
			names[id.Id] = id.Name
		}
	}
	states := map[string]*State{}
	for _, sub := range op.Subtasks {
		for _, c := range sub.ChannelStates {
			o.InFlight += c.Records
		}
		if sub.Ended {
			o.Ended++
		}
		if list, err := run.FromProto(sub.Runs); err == nil {
			o.Overlap = max(o.Overlap, list.Overlap())
		}
		keyed := map[uint32]int{}
		for _, c := range sub.Schemas {
			keyed[c.StateId]++
			if h, err := statebackend.HistoryOf(sub.Schemas, c.StateId, nil); err == nil {
				c = h.Current
			}
			states[names[c.StateId]] = &State{
				Name: names[c.StateId], Kind: snapshot.KindText(c.Kind), ID: c.StateId, Type: typeText(c.Schema),
				NamespaceType: typeText(c.NamespaceSchema), Versions: keyed[c.StateId],
			}
		}
		for _, st := range sub.OperatorStates {
			at := states[st.Name]
			if at == nil {
				at = &State{Name: st.Name, Kind: snapshot.KindText(st.Kind), Type: typeText(st.Schema), Versions: 1}
				states[st.Name] = at
			}
			at.Entries += len(st.Entries)
		}
	}
	for _, st := range states {
		o.States = append(o.States, *st)
	}
	if strings.HasSuffix(op.Uid, "#splits") && len(o.States) == 1 {
		o.KeyType = "" // the archive of the enumerator is not used
	}
	slices.SortFunc(o.States, func(a, b State) int { return cmp.Compare(a.Name, b.Name) })
	return o
}

// typeText returns a schema as text, "" if there is none.
func typeText(schema []byte) string {
	if len(schema) == 0 {
		return ""
	}
	info, err := codec.Schema(schema).Parse()
	if err != nil {
		return "?"
	}
	if info.TypeName == info.Description || info.Description == "" {
		return info.TypeName
	}
	return info.TypeName + " " + info.Description
}

// List describes the snapshots in dir, in its folders, and in their folders. Folders
// without a snapshot are left out. For a damaged snapshot, Listed.Err is set.
func List(ctx context.Context, dir string) ([]Listed, error) {
	folders, err := Folders(ctx, dir)
	if err != nil {
		return nil, err
	}
	all := []Listed{}
	for _, f := range folders {
		d, err := Describe(ctx, f.Location)
		if errors.Is(err, ErrNotFound) {
			continue // deleted in the meantime
		}
		if err != nil {
			d = Description{Location: f.Location}
		}
		all = append(all, Listed{d, err})
	}
	slices.SortFunc(all, func(a, b Listed) int {
		return cmp.Or(a.TriggeredAt.Compare(b.TriggeredAt), cmp.Compare(a.Location, b.Location))
	})
	return all, nil
}

// Listed is a snapshot found by List.
type Listed struct {
	Description
	Err error `json:"-"` // if it is set, only Location is known
}
