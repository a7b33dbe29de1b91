package backend

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// TestEarly: the first file of a large run is stored before the last is written, and no file is
// stored twice.
func TestEarly(t *testing.T) {
	store := objstore.NewMemory("test")
	l := newJob(t, store, "e1.n1").list
	stored := func() (n int) {
		for _, err := range store.List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			n++
		}
		return n
	}
	st := l.newStoring(t.Context())
	defer st.close()
	o := l.nextRun(0)
	o.Early = st.early(&Snapshot{})
	e, err := write(t.Context(), o, func(w *run.Writer) error {
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, 100<<10)
		for key := range uint64(500) { // 50 MB
			_, _ = random.Read(value) // it does not fail
			if err := w.Set(binary.BigEndian.AppendUint64([]byte{0, 1, 0, 0, 0, 1}, key), value); err != nil {
				return err
			}
		}
		for stored() == 0 {
			select {
			case <-time.After(time.Millisecond):
			case <-t.Context().Done():
				t.Fatal("nothing is stored")
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	e.places = make([]place, len(e.run.Files))
	if err := st.each([]*entry{e}, nil); err != nil {
		t.Fatal(err)
	}
	for n, f := range e.run.Files {
		if e.places[n].object != f.Name {
			t.Errorf("file %d of %d is at %q", n, len(e.run.Files), e.places[n].object)
		}
	}
	if n := stored(); n < 2 || n != len(e.run.Files) {
		t.Errorf("%d objects of %d files", n, len(e.run.Files))
	}
}

// TestNotEarly: files of a run that will be merged before it is listed are not stored early.
func TestNotEarly(t *testing.T) {
	j := newJob(t, objstore.NewMemory("test"), "e1.n1")
	early := func(s *Snapshot) bool {
		st := j.list.newStoring(t.Context())
		defer st.close()
		return st.early(s) != nil
	}
	if !early(&Snapshot{full: true}) {
		t.Error("the first run is merged with none")
	}
	if _, err := j.cut(t.Context(), 10); err != nil {
		t.Fatal(err)
	}
	if !early(&Snapshot{}) || early(&Snapshot{full: true}) {
		t.Error("only a full snapshot merges the second run")
	}
	j.list.o.InlineLimit = 1 << 20
	if _, err := j.cut(t.Context(), 10); err != nil {
		t.Fatal(err)
	}
	if early(&Snapshot{}) {
		t.Error("an inline run is merged with the next")
	}
	fs, err := objstore.OpenFS(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer fs.Close()
	if j = newJob(t, fs, "e1.n1"); early(&Snapshot{}) {
		t.Error("a link takes no time")
	}
}

// TestDamaged: a small file that the disk has damaged is not put into a pack, where the store could
// not find the damage.
func TestDamaged(t *testing.T) {
	l := newJob(t, objstore.NewMemory("test"), "e1.n1").list
	e, err := write(t.Context(), l.nextRun(0), func(w *run.Writer) error {
		return w.Set([]byte{0, 1, 0, 0, 0, 1, 1}, []byte("value"))
	})
	if err != nil {
		t.Fatal(err)
	}
	f := l.localFile(e.run.Files[0])
	m := NewPacker(l.o.Store, "e1.n1", 1).join(1)
	defer m.leave()
	b, err := os.ReadFile(f.Path)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(f.Path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := m.handOver([]objstore.LocalFile{f}); err == nil || !strings.Contains(err.Error(), "other bytes than were written") {
		t.Error(err)
	}
}
