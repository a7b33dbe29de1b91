package storageha

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// TestJobsGolden replays the log of release 9f1c307, and reads the metadata of its jobs.
func TestJobsGolden(t *testing.T) {
	log := archivedLog(t, "../../../integration/released/testdata/9f1c307-storage/cluster.tar.gz")
	var replayed state
	for _, name := range slices.Sorted(maps.Keys(log)) {
		var e entry
		check(t, decode(name, log[name], &e))
		check(t, replayed.apply(e))
	}
	kv := ha.NewMemory()
	lead, err := kv.Campaign(t.Context(), &metapb.LeaderRecord{})
	check(t, err)
	for key, value := range replayed.values {
		check(t, kv.Commit(t.Context(), lead, ha.Txn{Puts: []ha.Entry{{Key: key, Value: value}}}))
	}
	jobs, err := ha.NewJobs(kv, lead).All(t.Context())
	check(t, err)
	var got []string
	for _, j := range jobs {
		check(t, j.Problem)
		var checkpoints []uint64
		for _, p := range j.Pointers {
			checkpoints = append(checkpoints, p.CheckpointId)
		}
		got = append(got, fmt.Sprintf("%.6s %s: incarnation %d, checkpoints %d, %d operations, result %q",
			j.ID, j.Record.Name, j.Incarnation.GetNumber(), checkpoints, len(j.Operations), j.Result.GetState()))
	}
	want := []string{
		`509061 everystate: incarnation 1, checkpoints [3 4 5], 0 operations, result ""`,
		`b664f4 everystate: incarnation 1, checkpoints [5 6 7], 2 operations, result "CANCELED"`,
		`bc3489 everystate: incarnation 1, checkpoints [], 0 operations, result "FINISHED"`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("the jobs are\n%s", strings.Join(got, "\n"))
	}
}

// archivedLog returns the entries of the log in the archive of a cluster, by name.
func archivedLog(t *testing.T, path string) map[string][]byte {
	t.Helper()
	packed, err := os.ReadFile(path)
	check(t, err)
	unpacked, err := gzip.NewReader(bytes.NewReader(packed))
	check(t, err)
	archive := tar.NewReader(unpacked)
	log := map[string][]byte{}
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return log
		}
		check(t, err)
		if header.Typeflag == tar.TypeReg && strings.HasPrefix(header.Name, "storage/ha/stored/"+logFolder) {
			log[header.Name], err = io.ReadAll(archive)
			check(t, err)
		}
	}
}
