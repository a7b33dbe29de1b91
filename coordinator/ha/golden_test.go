package ha

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// TestGuardGolden reads the restore guards that releases 65fb166 and 9f1c307 have written.
func TestGuardGolden(t *testing.T) {
	for stored, want := range map[string]GuardState{
		`{"version":1,"incarnation":"40b76ac14a659476ad6c2e61d5fcda9b","epoch":2,"revision":15,"refused":""}`: {
			Version: 1, Incarnation: "40b76ac14a659476ad6c2e61d5fcda9b", Epoch: 2, Revision: 15,
		},
		`{"version":1,"incarnation":"df2f4a63c9b0b85c1aa558c0406813fd","epoch":1,"revision":50,"changed":50,"refused":"","records":"storage"}`: {
			Version: 1, Incarnation: "df2f4a63c9b0b85c1aa558c0406813fd", Epoch: 1, Revision: 50, Changed: 50, Records: inStorage,
		},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "mark-weir.json"), []byte(stored+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := OpenGuard(dir, "weir").Read()
		if err != nil || got == nil || *got != want {
			t.Errorf("%s is read as %+v, %v", stored, got, err)
		}
	}
}

// TestIndexGolden reads an index, which consists of the names of its objects.
func TestIndexGolden(t *testing.T) {
	store := objstore.NewMemory(t.Name())
	for _, name := range []string{"index/blocks/00000000000000009001", "index/groups/9"} {
		if err := putIfAbsent(t.Context(), store, name, ""); err != nil {
			t.Fatal(err)
		}
	}
	block, err := DefaultIndex.Last(t.Context(), store)
	if first := DefaultIndex.First(block); err != nil || first != 9_001_000 {
		t.Errorf("the last block begins at %d, %v", first, err)
	}
}

// TestEntriesGolden fixes the keys and values of the metadata that belongs to no single job.
// TestJobsGolden of package storageha reads that of jobs.
func TestEntriesGolden(t *testing.T) {
	checkEntry(t, "lineages/a", "\x0a\x01a\x12\x01a\x12\x01b\x1a\x01b", single((*Jobs).Lineages),
		&metapb.Lineage{Id: "a", Jobs: []string{"a", "b"}, JobId: "b"})
	checkEntry(t, "retired/a", "\x0a\x01a", single((*Jobs).RetiredLineages),
		&metapb.Lineage{Id: "a"})
	checkEntry(t, "retention/a", "\x0a\x01a\x12\x02/a\x1a\x02/b\x20\x01", single((*Jobs).Retentions),
		&metapb.Retention{JobId: "a", Folder: "/a", ReferencedFolders: []string{"/b"}, Claim: metapb.Retention_CLAIM_RELEASED})
	checkEntry(t, "uploads/1_a", "\x0a\x031_a\x12\x01a\x1a\x01\xff\x20\x09", single((*Jobs).Uploads),
		&metapb.Upload{Id: "1_a", Name: "a", Sha256: []byte{0xff}, Size: 9})
	checkEntry(t, "exclusions", "\x0a\x04\x0a\x02tm\x12\x05\x0a\x01h\x20\x05", (*Jobs).Exclusions,
		&metapb.Exclusions{Drained: []*metapb.Exclusion{{Name: "tm"}}, Blocked: []*metapb.Exclusion{{Name: "h", UntilMs: 5}}})
	checkEntry(t, "location", "\x0a\x04east\x12\x02/a\x18\x01\x22\x02/b", (*Jobs).Location,
		&metapb.Location{Name: "east", Paths: []string{"/a"}, Moved: true, MovingFrom: []string{"/b"}})
	checkEntry(t, "disposals/t", "\x0a\x01t\x10\x06\x18\x02\x22\x02/a\x50\x05\x58\x07\x9a\x01\x01u", single((*Jobs).Disposals),
		&metapb.Operation{
			TriggerId: "t", Kind: metapb.Operation_KIND_DISPOSAL, State: metapb.Operation_STATE_COMPLETED,
			Target: "/a", RequestedAtMs: 5, EndedAtMs: 7, By: "u",
		})

	skips := func(j *Jobs, ctx context.Context) ([]*metapb.Skip, error) {
		all, err := j.Skips(ctx)
		return all["a"], err
	}
	record := &metapb.FailedRecord{Uid: "op", Source: &metapb.SourceRecord{}}
	checkEntry(t, "skips/a/r", "\x0a\x08\x0a\x06\x12\x02op\x32\x00\x10\x01\x1a\x01b", single(skips),
		&metapb.Skip{Poison: &metapb.Poison{Record: record}, Number: 1, JobId: "b"})
}

// TestDiagnosisGolden fixes the key and the value of a job's search for a poison record.
func TestDiagnosisGolden(t *testing.T) {
	const id = "0123456789abcdef0123456789abcdef"
	diagnosis := func(j *Jobs, ctx context.Context) (*metapb.Diagnosis, error) {
		// A job is read only if it has a record.
		if err := j.kv.(*Memory).apply(Txn{Puts: []Entry{put(jobKey(id, "graph"), &metapb.JobRecord{JobId: id})}}); err != nil {
			return nil, err
		}
		s, err := j.Get(ctx, id)
		if err != nil {
			return nil, err
		}
		return s.Diagnosis, nil
	}
	const stored = "\x08\x01\x10\x01\x18\x01\x22\x02op\x2a\x08\x09\x00\x00\x00\x00\x00\x00\x00" +
		"\x32\x0a\x0a\x04\x12\x02op\x10\x05\x18\x03\x38\x07\x40\x01\xd2\x05\x02\x20\x01\xd8\x05\x01" +
		"\xe2\x05\x02op\xe8\x05\x0b\xf0\x05\x01\xfa\x05\x07\x0a\x02op\x12\x01h"
	checkEntry(t, "jobs/"+id+"/diagnosis", stored, diagnosis, &metapb.Diagnosis{
		Careful: true, Exclusive: true, Hang: true, Places: []string{"op"}, Suspects: []uint64{9},
		Named:  &metapb.Poison{Record: &metapb.FailedRecord{Uid: "op"}, FoundAtMs: 5, Restarts: 3},
		SpanMs: 7, Counted: true, OnTrial: []*metapb.Poison{{Region: 1}}, Doubt: true, LastPlace: "op", RanMs: 11, Timed: true,
		Hosts: []*metapb.Diagnosis_HostFailure{{Place: "op", Host: "h"}},
	})
}

// getter is a method of Jobs that reads metadata.
type getter[T any] = func(*Jobs, context.Context) (T, error)

// single returns a getter of the only element of a list. It yields the zero value for other lists.
func single[T any](list getter[[]T]) getter[T] {
	return func(j *Jobs, ctx context.Context) (zero T, _ error) {
		all, err := list(j, ctx)
		if len(all) != 1 {
			return zero, err
		}
		return all[0], err
	}
}

// checkEntry checks that get finds want in a store with one entry, and that want is written as value.
func checkEntry[T proto.Message](t *testing.T, key, value string, get getter[T], want T) {
	t.Helper()
	kv := NewMemory()
	if err := kv.apply(Txn{Puts: []Entry{{Key: key, Value: []byte(value)}}}); err != nil {
		t.Fatal(err)
	}
	got, err := get(NewJobs(kv, nil), t.Context())
	if err != nil || !proto.Equal(got, want) {
		t.Errorf("%s is read as %v, %v; want %v", key, got, err, want)
	}
	if written := put(key, want).Value; string(written) != value {
		t.Errorf("%s is written as %q, want %q", key, written, value)
	}
}
