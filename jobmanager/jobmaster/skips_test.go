package jobmaster_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

func (w *world) newSkips(persisted []*metapb.Skip) *jobmaster.Skips {
	return jobmaster.NewSkips(jobmaster.Options{
		Jobs: w.jobs, Stores: objstore.Parse, Log: slog.New(slog.NewTextHandler(w, nil)),
	}, "lineage", persisted)
}

func skipAt(offset int, folder string) *metapb.Skip {
	content := []byte("secret")
	return &metapb.Skip{Number: uint64(offset), Folder: folder, Poison: &metapb.Poison{Record: &metapb.FailedRecord{
		Key: "secret", Value: "secret",
		Source: &metapb.SourceRecord{Source: "in", Offset: int64(offset), Digest: poison.Digest(content), Content: content},
	}}}
}

// TestSkipsAreBounded checks that the oldest of many skips leaves the HA store, and can still be
// listed and read.
func TestSkipsAreBounded(t *testing.T) {
	inWorld(t, func(w *world) {
		const kept = 2000
		ctx, folder := w.t.Context(), w.newSkips(nil).Folder(w.dir)
		oldest := skipAt(1, folder)
		first, _, err := w.newSkips(nil).Add(ctx, oldest)
		w.check(err)
		store, err := objstore.Parse(folder)
		w.check(err)
		w.check(poison.Write(ctx, store, oldest.Poison.Record.Source))
		w.check(objstore.Close(store))
		all := []*metapb.Skip{first}
		for i := 2; i <= kept; i++ {
			all = append(all, skipAt(i, folder))
		}
		s, id := w.newSkips(all), poison.ID(oldest.Poison.Record.Source)
		_, _, err = s.Add(ctx, skipAt(kept+1, folder))
		w.check(err)

		inStore, err := w.jobs.Skips(ctx)
		w.check(err)
		if got := inStore["lineage"]; len(got) != 1 || got[0].Number != kept+1 || strings.Contains(got[0].String(), "secret") {
			t.Errorf("the HA store has %v", got)
		}
		if w.logged("msg=audit") != 2 || w.logged("secret") != 0 {
			t.Error("want two lines in the audit log, without users' data")
		}
		list, err := s.List(ctx, folder)
		w.check(err)
		if len(list) != kept+1 || s.Count() != kept+1 || list[0].ID != id || !list[0].Stored || list[1].Stored {
			t.Errorf("%d skips, %d listed: %+v", s.Count(), len(list), list[:2])
		}
		if r, err := s.Read(ctx, folder, id); err != nil || string(r.Source.Content) != "secret" {
			t.Errorf("read %+v, %v", r, err)
		}
		if _, err := s.Read(ctx, folder, "../"+id); err == nil {
			t.Error("a path is taken for an id")
		}
	})
}

// TestDiagnosisKnowsAllRegions deploys two regions. The diagnosis must begin a careful replay, whichever
// fails.
func TestDiagnosisKnowsAllRegions(t *testing.T) {
	for _, failing := range []string{"a", "b"} {
		inWorld(t, func(w *world) {
			j := w.submit(func(env *weir.Env) error {
				for _, uid := range []string{"a", "b"} {
					env.From(uid, generator.Range(1000, func(i uint64) uint64 { return i }, generator.Rate(10))).
						Map("check-"+uid, func(v uint64) uint64 {
							if uid == failing {
								panic("bad")
							}
							return v
						}).Discard("out-" + uid)
				}
				return nil
			}, map[string]string{"parallelism.default": "1", "restart-strategy.skip-records.max-per-hour": "1"}, nil)
			w.until("a restart", func() bool { return j.view().Restarts > 0 })
			if w.logged("replays its input carefully") == 0 {
				t.Errorf("the diagnosis has missed the deployment of source %s", failing)
			}
		})
	}
}

// TestSkipInHungFolder checks that a skip fails if its folder is in a mount that hangs. The result of a
// failed job waits for that skip.
func TestSkipInHungFolder(t *testing.T) {
	inWorld(t, func(w *world) {
		responds := make(chan struct{})
		defer close(responds)
		s := jobmaster.NewSkips(jobmaster.Options{Jobs: w.jobs, Stores: func(string) (objstore.Store, error) {
			select {
			case <-responds:
			case <-time.After(time.Hour):
			}
			return nil, errors.New("the mount has responded")
		}}, "lineage", nil)
		began := time.Now()
		_, added, err := s.Add(w.t.Context(), skipAt(1, s.Folder(w.dir)))
		if took := time.Since(began); added || !errors.Is(err, api.ErrUnavailable) || took > time.Minute {
			t.Errorf("after %v: added %v, %v", took, added, err)
		}
	})
}
