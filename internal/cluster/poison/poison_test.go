package poison

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

func example() *metapb.SourceRecord {
	return &metapb.SourceRecord{Source: "in", Split: "a", Unit: "byte", Offset: 17, Digest: Digest([]byte("x")), Size: 1, Content: []byte("x")}
}

// The ID and the stored form are persisted, and must not change.
func TestStoredForm(t *testing.T) {
	const id, stored = "faf10275b1d2da54", "77656972736b70010a02696e1201611a046279746520113111cdb280646cf0ea3801420178"
	s := objstore.NewMemory(t.Name())
	for range 2 {
		if err := Write(t.Context(), s, example()); err != nil {
			t.Fatal(err)
		}
	}
	b, err := objstore.Get(t.Context(), s, Name(ID(example())), 100)
	if ID(example()) != id || fmt.Sprintf("%x", b) != stored {
		t.Errorf("record %s is stored as %x, %v", ID(example()), b, err)
	}
	if r, err := Read(t.Context(), s, id); !proto.Equal(r, example()) {
		t.Errorf("read %v, %v", r, err)
	}
}

// FuzzFiles reads any bytes as a skipped record, as notes and as a trace.
func FuzzFiles(f *testing.F) {
	trace := TraceOf(example())
	f.Add(magic + trace[1:])
	f.Add(magic + trace[1:len(trace)-1] + "y")
	f.Add(trace)
	f.Add("\xff\xff\xff\xff")
	f.Add("\x02\x00\x00\x00\xffa")
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, in string) {
		s, id := objstore.NewMemory("fuzz"), ID(example())
		if err := objstore.Put(t.Context(), s, Name(id), strings.NewReader(in)); err != nil {
			t.Fatal(err)
		}
		if r, err := Read(t.Context(), s, id); err == nil && string(r.Content) != "x" {
			t.Errorf("accepted %v", r)
		}
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf(notesName, 0, 0)), append([]byte(in), make([]byte, slots*slotBytes)...), 0o600); err != nil {
			t.Fatal(err)
		}
		noted, _, _ := ReadNotes(dir, 0, 0) // it may refuse the file
		for _, w := range []Work{noted, {Trace: in}} {
			if _, err := proto.Marshal(w.Record(metapb.FailedRecord_KIND_EXIT, 0)); err != nil {
				t.Errorf("the record of %+v can't be sent: %v", w, err)
			}
		}
	})
}
