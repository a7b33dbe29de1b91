package file

import (
	"reflect"
	"testing"

	"github.com/weirstream/weir/internal/codectest"
)

// TestSinkStateGolden reads the elements of the states "pending" and "held".
func TestSinkStateGolden(t *testing.T) {
	codectest.Older(t,
		"\x01\x01\apending\x00Sstruct{Unfinished string;Finished string;Size int64;Checkpoint uint64;Growing bool}",
		"\a/out/.a\x06/out/a\x02\x01\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x01",
		pending{Unfinished: "/out/.a", Finished: "/out/a", Size: 258, Checkpoint: 3, Growing: true})
	codectest.Golden(t,
		"\x01\x01\apending\x00astruct{Unfinished string;Finished string;Size int64;Checkpoint uint64;Growing bool;Folder uint64}",
		"\a/out/.a\x06/out/a\x02\x01\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x01\x04\x00\x00\x00\x00\x00\x00\x00",
		pending{Unfinished: "/out/.a", Finished: "/out/a", Size: 258, Checkpoint: 3, Growing: true, Folder: 4})
	codectest.Golden(t,
		"\x01\x01\x05batch\x008struct{File string;Size int64;Begun int64;Subtask int32}",
		"\x06held-1\x02\x01\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00",
		batch{File: "held-1", Size: 258, Begun: 3, Subtask: 4})
}

// TestSectionsGolden fixes the layout of a file with results that are held back.
func TestSectionsGolden(t *testing.T) {
	const stored = "\x03d=1\x02a\n\x00\x03bc\n"
	want := []section{{"d=1", []byte("a\n")}, {"", []byte("bc\n")}}
	var got []section
	var written []byte
	for s, err := range sections([]byte(stored)) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, s)
		written = appendSection(written, s.folder, s.text)
	}
	if !reflect.DeepEqual(got, want) || string(written) != stored {
		t.Errorf("read as %q, and written as %q", got, written)
	}
}
