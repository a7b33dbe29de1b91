package checkpoint

import (
	"archive/zip"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// samples are the folders in testdata/samples.zip. testdata/Samples.java has written them.
var samples = []string{
	"canonical", "canonical-compressed", "native-heap-compressed", "native-rocksdb", "checkpoint-merged", "checkpoint-rocksdb-rescaled",
}

// sample unpacks a sample, and returns its folder and that of its _metadata. They differ for a
// checkpoint.
func sample(t testing.TB, name string) (root, folder string) {
	t.Helper()
	archive, err := zip.OpenReader("testdata/samples.zip")
	check(t, err)
	defer archive.Close()
	files, err := fs.Sub(archive, name)
	check(t, err)
	root = t.TempDir()
	check(t, os.CopyFS(root, files))
	if found, _ := filepath.Glob(filepath.Join(root, "chk-*", metadataFile)); len(found) > 0 {
		return root, filepath.Dir(found[0])
	}
	return root, root
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t testing.TB, path string) *Checkpoint {
	t.Helper()
	c, err := Open(t.Context(), path, Options{})
	check(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// lines returns the entries of o as sorted lines, without the state of its coordinator.
func lines(ctx context.Context, o *Operator) (all []string, err error) {
	err = o.Show(ctx, "", "", func(s Shown) error {
		line := s.State
		if s.KeyGroup == nil {
			line += fmt.Sprintf("@%d", s.Subtask)
		}
		for _, part := range []any{s.Key, s.Namespace, s.MapKey, s.Value} {
			if part != nil {
				b, err := json.Marshal(part)
				if err != nil {
					return err
				}
				line += " " + string(b)
			}
		}
		if s.Time != nil {
			line += fmt.Sprint(" ", s.Time.UnixMilli())
		}
		if s.State != CoordinatorState {
			all = append(all, line)
		}
		return nil
	})
	slices.Sort(all)
	return all, err
}

// readAll returns the lines of all operators, and the first reason why some may be missing.
func readAll(ctx context.Context, path string, options Options) (all []string, err error) {
	c, err := Open(ctx, path, options)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	c.Describe()
	for _, o := range c.Operators {
		some, failed := lines(ctx, o)
		all, err = append(all, some...), cmp.Or(err, failed, o.Unreadable)
	}
	slices.Sort(all)
	return all, err
}

func wantLines(t testing.TB, o *Operator, want string) {
	t.Helper()
	got, err := lines(t.Context(), o)
	check(t, err)
	if text := strings.Join(got, "\n"); text != strings.TrimSpace(want) {
		t.Errorf("operator %s has\n%s\nwant\n%s", o, text, want)
	}
}

// blob is written after its length.
type blob []byte

// java returns the parts as a DataOutput writes them. An int has 4 bytes.
func java(parts ...any) (b []byte) {
	for _, p := range parts {
		switch p := p.(type) {
		case byte:
			b = append(b, p)
		case uint16:
			b = binary.BigEndian.AppendUint16(b, p)
		case int:
			b = binary.BigEndian.AppendUint32(b, uint32(p))
		case int64:
			b = binary.BigEndian.AppendUint64(b, uint64(p))
		case string:
			b = append(binary.BigEndian.AppendUint16(b, uint16(len(p))), p...)
		case blob:
			b = append(binary.BigEndian.AppendUint32(b, uint32(len(p))), p...)
		default:
			b = append(b, p.([]byte)...)
		}
	}
	return b
}

// simple returns the snapshot of a serializer without parameters, such as Long.
func simple(name string) []byte {
	if name == "VoidNamespace" {
		return java(2, "org.apache.flink.runtime.state.VoidNamespaceSerializer$VoidNamespaceSerializerSnapshot", 3)
	}
	return java(2, fmt.Sprintf("org.apache.flink.api.common.typeutils.base.%sSerializer$%[1]sSerializerSnapshot", name), 3)
}

// text returns a short ASCII string as StringSerializer writes it.
func text(s string) []byte { return append([]byte{byte(len(s) + 1)}, s...) }

// valueHeader returns the header of keyed state with the value state "v".
func valueHeader(key, namespace, value string) []byte {
	return java(6, byte(0), simple(key), uint16(1), "v", backendKeyed, 1, "KEYED_STATE_TYPE", "VALUE",
		2, "NAMESPACE_SERIALIZER", simple(namespace), "VALUE_SERIALIZER", simple(value))
}

// onePair returns a canonical key group with one entry.
func onePair(group byte, key, value []byte) []byte {
	return java(uint16(0), blob(java(group|stateFollows, key)), blob(value), uint16(endOfGroup))
}

// inline returns a handle of one key group whose bytes are in _metadata.
func inline(tag byte, group int, header, data []byte) []byte {
	return java(tag, group, 1, int64(len(header)), byte(tagInline), "name", blob(java(header, data)))
}

// keyedSubtask returns a subtask with only keyed state.
func keyedSubtask(index int, handle []byte) []byte {
	return java(index, 0, 0, handle, byte(tagNone), 0, 0)
}

// metadata returns a _metadata of version 3 with one operator, whose subtasks have a key group each.
func metadata(subtasks ...[]byte) []byte {
	n := len(subtasks)
	return java(metadataMagic, 3, int64(1), 0, 1, make([]byte, 16), n, n, byte(tagNone), n, slices.Concat(subtasks...))
}

// folderWith returns a new folder with a _metadata.
func folderWith(t testing.TB, metadata []byte) string {
	t.Helper()
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, metadataFile), metadata, 0o644))
	return dir
}
