package checkpoint

import (
	"cmp"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
	"github.com/weirstream/weir/savepoint"
)

// CoordinatorState is the name under which Describe and Show list the state of a coordinator.
const CoordinatorState = "_coordinator"

// Description describes a Flink checkpoint in the same JSON form as a Weir snapshot, with a few
// more fields. Fields that Flink does not store are null.
type Description struct {
	savepoint.Description
	Engine       string                `json:"engine"` // flink
	TriggeredAt  *time.Time            `json:"triggered-at"`
	DurationMs   *int64                `json:"duration-ms"`
	MasterStates []string              `json:"master-states,omitempty"`
	Operators    []OperatorDescription `json:"operators"`
}

// OperatorDescription describes an operator. Its UID is the id if no uid is stored.
type OperatorDescription struct {
	savepoint.Operator
	Entries    *uint64            `json:"entries"`
	InFlight   *uint64            `json:"in-flight-records"`
	ID         string             `json:"id"`
	Name       string             `json:"name,omitempty"`
	Unreadable string             `json:"unreadable,omitempty"`
	States     []StateDescription `json:"states"`
}

// StateDescription describes a state.
type StateDescription struct {
	savepoint.State
	Unreadable string `json:"unreadable,omitempty"`
}

// Describe describes c. It uses only _metadata and the headers of the states.
func (c *Checkpoint) Describe() Description {
	d := Description{Engine: "flink", MasterStates: c.MasterStates, Operators: []OperatorDescription{}}
	d.Location, d.FormatVersion, d.CheckpointID, d.MetadataBytes = c.Folder, uint32(c.Version), uint64(c.ID), c.MetadataSize
	d.Type, d.Kind = "savepoint-canonical", [...]string{"unknown", "savepoint", "stop", "drain"}[c.Ending]
	files, folders := map[string]bool{}, map[string]bool{}
	for _, o := range c.Operators {
		d.Operators, d.Bytes = append(d.Operators, o.describe()), d.Bytes+o.Bytes
		if o.Layout == Heap || o.Layout == RocksDB {
			d.Type = "savepoint-native"
		}
		for _, h := range o.handles {
			if h.tag != tagInline {
				files[h.path] = true
			}
			if h.tag == tagAbsolute || h.tag == tagSegment {
				dir, _ := splitPath(h.path)
				folders[cmp.Or(c.files.found[dir], dir)] = true
			}
		}
	}
	if strings.HasSuffix(c.Type, "Checkpoint") || c.Type == "" && strings.HasPrefix(path.Base(filepath.ToSlash(c.Folder)), "chk-") {
		d.Type, d.Kind = "checkpoint", "checkpoint"
	}
	delete(folders, c.Folder)
	d.Files, d.SelfContained = len(files), len(folders) == 0
	d.RefersTo = append([]string{}, slices.Sorted(maps.Keys(folders))...)
	slices.SortFunc(d.Operators, func(a, b OperatorDescription) int { return cmp.Compare(a.UID, b.UID) })
	return d
}

func (o *Operator) describe() OperatorDescription {
	d := OperatorDescription{ID: o.ID, Name: o.Name, Unreadable: errorText(o.Unreadable), States: []StateDescription{}}
	d.UID, d.Parallelism, d.KeyType, d.Bytes, d.Ended = o.String(), o.Parallelism, typeText(o.Key), o.Bytes, o.Finished
	if o.HasCoordinator {
		d.States = append(d.States, StateDescription{State: savepoint.State{
			Name: CoordinatorState, Kind: "coordinator", Type: "byte[]", Versions: 1, Entries: 1,
		}})
	}
	for _, s := range o.States {
		state := StateDescription{Unreadable: errorText(s.Unreadable()), State: savepoint.State{
			Name: s.Name, Kind: strings.ReplaceAll(s.Kind.String(), " ", "_"), Type: s.typeText(), Versions: len(s.versions), Entries: s.elements,
		}}
		if s.Kind == Timers {
			state.Kind = "timer"
		}
		if s.Namespace != nil && s.Namespace.Kind != serializer.Void {
			state.NamespaceType = s.Namespace.String()
		}
		if s.Kind.Keyed() && state.Unreadable == "" && o.Key != nil && o.Key.Unreadable() != nil {
			state.Unreadable = "its keys: " + o.Key.Unreadable().Error()
		}
		d.States = append(d.States, state)
	}
	return d
}

// typeText describes the values of s, or for a map its keys and values.
func (s *State) typeText() string {
	if s.MapKey != nil {
		return "Map<" + s.MapKey.String() + ", " + s.Value.String() + ">"
	}
	return typeText(s.Value)
}

func typeText(t *serializer.Type) string {
	if t == nil {
		return ""
	}
	return t.String()
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
