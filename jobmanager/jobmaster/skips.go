package jobmaster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/jobmanager/diagnosis"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// A skip has an entry in the HA store, which makes sources drop the record, and up to two objects
// in the lineage's folder of skipped records. The JobManager writes {id}.skip before the entry: a
// metapb.Skip with the key and the value. The source writes {id}.record before it drops the record
// (package poison). Weir never deletes these objects.

const (
	// keptSkips is the number of a lineage's skips that stay in the HA store and in each Deploy. An
	// older one is still listed. A job that goes back to its record fails there again.
	keptSkips = 2000
	// skipSuffix ends the name of the object that describes a skip, and maxSkipBytes limits its size.
	skipSuffix   = ".skip"
	maxSkipBytes = 1 << 20
	// skipWriteTimeout limits the write of that object, for which the job's HA writes wait.
	skipWriteTimeout = 30 * time.Second
)

// Skips holds the skips of one lineage. The JobMasters of the lineage share it, so a standby sees
// those of the job that it follows. It is safe for concurrent use.
type Skips struct {
	lineage string
	jobs    *ha.Jobs
	stores  func(folder string) (objstore.Store, error)
	log     *slog.Logger

	adding sync.Mutex                     // held during Add
	all    atomic.Pointer[[]*metapb.Skip] // persisted, oldest first; immutable
}

// NewSkips returns the Skips of a lineage, given its entries in the HA store.
func NewSkips(o Options, lineage string, persisted []*metapb.Skip) *Skips {
	s := &Skips{lineage: lineage, jobs: o.Jobs, stores: o.Stores, log: o.Log}
	slices.SortFunc(persisted, bySkipNumber)
	s.all.Store(&persisted)
	return s
}

func bySkipNumber(a, b *metapb.Skip) int { return cmp.Compare(a.Number, b.Number) }

func recordOf(s *metapb.Skip) *metapb.SourceRecord { return s.GetPoison().GetRecord().GetSource() }

// active returns the skips that sources obey, without users' data.
func (s *Skips) active() []*metapb.Skip { return *s.all.Load() }

// Count returns the number of skips that the lineage has ever had.
func (s *Skips) Count() int {
	if all := s.active(); len(all) > 0 {
		return int(all[len(all)-1].Number)
	}
	return 0
}

// Find returns the active skip of a record, or nil.
func (s *Skips) Find(id string) *metapb.Skip {
	for _, k := range slices.Backward(s.active()) {
		if poison.ID(recordOf(k)) == id {
			return k
		}
	}
	return nil
}

// Named returns the record that the diagnosis of an ended job names, or nil if there is none or it
// has been skipped since.
func (s *Skips) Named(job *ha.JobState) *metapb.Poison {
	p := job.Diagnosis.GetNamed()
	if r := p.GetRecord().GetSource(); job.Result.GetState() == api.StateFinished || r != nil && s.Find(poison.ID(r)) != nil {
		return nil
	}
	return p
}

// Folder returns the folder of the skipped records for a job with this execution.checkpointing.dir.
// It is outside of the job's own folder, which is deleted with its checkpoints.
func (s *Skips) Folder(checkpointDir string) string {
	return objstore.Join(checkpointDir, SkippedFolder, s.lineage)
}

// SkippedFolder is the folder below execution.checkpointing.dir that has the skipped records.
const SkippedFolder = "skipped"

// Add persists a skip and writes it to the audit log. It sets the skip's number. If the record is
// already skipped, Add returns the earlier skip, and added is false.
func (s *Skips) Add(ctx context.Context, k *metapb.Skip) (_ *metapb.Skip, added bool, err error) {
	s.adding.Lock()
	defer s.adding.Unlock()
	id := poison.ID(recordOf(k))
	if earlier := s.Find(id); earlier != nil {
		return earlier, false, nil
	}
	k.Number = uint64(s.Count()) + 1
	if err := s.describe(ctx, id, k); err != nil {
		return nil, false, api.NewError(api.ErrUnavailable, "SKIP_NOT_STORED", fmt.Sprintf(
			"record %s is not skipped, because it could not be kept in %s: %v", id, objstore.Redact(k.Folder), err),
			"try again when that folder can be written")
	}
	k = proto.CloneOf(k)
	k.Poison.Record.Key, k.Poison.Record.Value, k.Poison.Record.Source.Content = "", "", nil
	if err := s.activate(ctx, k); err != nil {
		return nil, false, err
	}
	s.log.Info("audit", "who", cmp.Or(k.By, "-"), "did", "skip a record", "id", k.JobId, "record", id,
		"source", recordOf(k).Source, "position", diagnosis.View(k.Poison, false).Source.Position,
		"automatic", k.Automatic, "reason", k.Reason)
	return k, true, nil
}

// describe writes the object that describes a skip. That also shows that the folder can be written.
func (s *Skips) describe(ctx context.Context, id string, k *metapb.Skip) error {
	ctx, cancel := context.WithTimeout(ctx, skipWriteTimeout)
	defer cancel()
	b, err := proto.Marshal(k)
	if err != nil {
		return err
	}
	return loop.Detach(ctx, func() error { // a call that hangs in a mount ignores ctx
		store, err := s.stores(k.Folder)
		if err != nil {
			return err
		}
		if err = objstore.Put(ctx, store, id+skipSuffix, bytes.NewReader(b)); errors.Is(err, objstore.ErrExists) {
			err = nil // an earlier request has got this far
		}
		return errors.Join(err, objstore.Close(store))
	})
}

// eachFolder calls f for each existing folder of skipped records, beginning with the current one.
func (s *Skips) eachFolder(current string, f func(objstore.Store) error) error {
	folders := []string{current}
	for _, k := range s.active() {
		if !slices.Contains(folders, k.Folder) {
			folders = append(folders, k.Folder)
		}
	}
	for _, folder := range folders {
		store, err := objstore.OpenExisting(folder)
		if err == nil {
			err = errors.Join(f(store), objstore.Close(store))
		}
		if err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return fmt.Errorf("read skipped records in %s: %w", objstore.Redact(folder), err)
		}
	}
	return nil
}

// readSkip reads the object that describes a skip.
func readSkip(ctx context.Context, store objstore.Store, id string) (*metapb.Skip, error) {
	b, err := objstore.Get(ctx, store, id+skipSuffix, maxSkipBytes)
	k := new(metapb.Skip)
	if err == nil && (proto.Unmarshal(b, k) != nil || recordOf(k) == nil || poison.ID(recordOf(k)) != id) {
		err = fmt.Errorf("the object %s is damaged", id+skipSuffix)
	}
	return k, err
}

// List returns all skips without users' data, oldest first. folder is the result of Folder.
func (s *Skips) List(ctx context.Context, folder string) ([]api.SkippedRecord, error) {
	views := []api.SkippedRecord{}
	if s.Count() == 0 {
		return views, nil
	}
	byID, stored := map[string]*metapb.Skip{}, map[string]bool{}
	for _, k := range s.active() {
		byID[poison.ID(recordOf(k))] = k
	}
	err := s.eachFolder(folder, func(store objstore.Store) error {
		for o, err := range store.List(ctx, "") {
			if err != nil {
				return err
			}
			id, _, _ := strings.Cut(o.Name, ".")
			if o.Name != poison.Name(id) {
				continue
			}
			if stored[id] = true; byID[id] != nil {
				continue
			}
			switch k, err := readSkip(ctx, store, id); {
			case err == nil:
				byID[id] = k
			case !errors.Is(err, objstore.ErrNotFound): // otherwise it is in another folder
				return err
			}
		}
		return nil
	})
	for _, k := range slices.SortedFunc(maps.Values(byID), bySkipNumber) {
		v := ViewOfSkip(k)
		v.Stored = stored[v.ID]
		views = append(views, v)
	}
	return views, err
}

// Read returns a skip with the users' data. It has all of the record's content if a source has
// stored it, and otherwise the beginning. folder is the result of Folder.
func (s *Skips) Read(ctx context.Context, folder, id string) (api.SkippedRecord, error) {
	var described *metapb.Skip
	var record *metapb.SourceRecord
	var err error
	if strings.Trim(id, "0123456789abcdef") == "" && len(id) == len(poison.ID(nil)) {
		err = s.eachFolder(folder, func(store objstore.Store) (err error) {
			if k, err := readSkip(ctx, store, id); err == nil {
				described = k
			} else if !errors.Is(err, objstore.ErrNotFound) {
				return err
			}
			if record == nil {
				record, err = poison.Read(ctx, store, id)
			}
			return err
		})
	}
	k := s.Find(id)
	if record != nil {
		k = cmp.Or(k, described)
	}
	if err != nil || k == nil {
		return api.SkippedRecord{}, cmp.Or[error](err, api.NewError(api.ErrNotFound, "RECORD_NOT_FOUND",
			fmt.Sprintf("the job has not skipped a record %.40q", id)))
	}
	v := ViewOfSkip(k)
	if described != nil {
		v.PoisonRecord = *diagnosis.View(described.Poison, true)
	}
	if record != nil {
		v.Stored, v.Source.Content = true, record.Content
	}
	return v, nil
}

// ViewOfSkip returns k as the REST API shows it, without users' data and without Stored.
func ViewOfSkip(k *metapb.Skip) api.SkippedRecord {
	return api.SkippedRecord{
		PoisonRecord: *diagnosis.View(k.Poison, false), Job: k.JobId, SkippedAt: time.UnixMilli(k.SkippedAtMs).UTC(),
		By: k.By, Automatic: k.Automatic, Reason: k.Reason,
	}
}

// EventOfSkip returns the entry of k for the events of a job with this plan.
func EventOfSkip(k *metapb.Skip, plan *metapb.Plan) api.Event {
	text := "skip of " + diagnosis.Describe(recordOf(k)) + requestedBy(k.By)
	if k.Automatic {
		text = "automatic " + text
	}
	if warning := diagnosis.SkipWarning(plan, recordOf(k)); warning != "" {
		text += "; " + warning
	}
	return api.Event{Type: api.EventSkip, Time: time.UnixMilli(k.SkippedAtMs).UTC(), Text: text}
}
