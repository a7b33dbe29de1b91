package savepoint

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/proto/metapb"
)

// TestEmbed checks that embedded metadata has the same state without any file.
func TestEmbed(t *testing.T) {
	_, packs := packed(t, t.TempDir(), 60)
	native := filepath.Join(t.TempDir(), "native")
	ok(Copy(t.Context(), packs, native, metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE))
	for _, path := range []string{packs, native, beside(t, t.TempDir())} {
		s := ok(Open(t.Context(), path))
		defer s.Close()
		embed := func(uid string, limit uint64) (*metapb.CheckpointMetadata, error) {
			return snapshot.Embed(t.Context(), s.Folder(), s.Metadata(), []string{uid}, limit)
		}
		m, alone := ok(embed("count", 1<<20)), t.TempDir()
		ok(0, os.WriteFile(filepath.Join(alone, metapb.MetadataFile), ok(metapb.EncodeMetadata(m)), 0o644))
		if got, want := read(t, alone, 3), read(t, path, 1); len(want) == 0 || !maps.Equal(got, want) {
			t.Errorf("%s: the embedded state is %v, want %v", path, got, want)
		}
		for _, p := range snapshot.ChannelParts(m) {
			if p.State.File != "" || p.Verify(t.Context(), nil) != nil {
				t.Errorf("%s: the records in flight are %v", path, p.State)
			}
		}

		name := runFiles(path)[0].Name
		ok(0, os.Truncate(filepath.Join(s.Base(), name), 1))
		if _, err := embed("count", 1<<20); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s is cut off: %v", name, err)
		}
		if ok(embed("count", 100)) != s.Metadata() || ok(embed("source", 1<<20)) != s.Metadata() {
			t.Errorf("%s: state above the limit or of another operator is embedded", path)
		}
	}
}
