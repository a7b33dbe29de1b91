package submission

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
)

func open(t *testing.T) (*Objects, string) {
	t.Helper()
	dir := t.TempDir()
	s, err := OpenObjects(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s, dir + "/objects"
}

func TestPutGetRemove(t *testing.T) {
	s, _ := open(t)
	want := []byte("a job's binary")
	sum := sha256.Sum256(want)
	for range 2 { // storing an object twice is not an error
		if err := s.Put(bytes.NewReader(want), sum); err != nil {
			t.Fatal(err)
		}
	}
	r, size, err := s.Get(sum[:])
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil || size != int64(len(want)) || !bytes.Equal(got, want) {
		t.Errorf("got %q, %d bytes, %v", got, size, err)
	}
	release := s.Acquire(sum[:])
	if err := s.Remove(sum[:]); err != nil {
		t.Fatal(err)
	}
	if r, _, err := s.Get(sum[:]); err != nil {
		t.Errorf("removed though it is in use: %v", err)
	} else if err := r.Close(); err != nil {
		t.Error(err)
	}
	release()
	for range 2 { // removing a missing object is not an error
		if err := s.Remove(sum[:]); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := s.Get(sum[:]); !errors.Is(err, ErrNoObject) {
		t.Errorf("after removal: %v", err)
	}
}

// TestPutFails checks that a failed read leaves no file behind.
func TestPutFails(t *testing.T) {
	s, dir := open(t)
	if err := s.Put(io.MultiReader(strings.NewReader("12"), broken{}), sha256.Sum256([]byte("12"))); err == nil {
		t.Error("stored")
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 0 {
		t.Errorf("%d files left: %v, %v", len(left), left, err)
	}
	if _, _, err := s.Get([]byte("../../etc/passwd")); !errors.Is(err, ErrNoObject) {
		t.Errorf("a name that is no digest: %v", err)
	}
}

type broken struct{}

func (broken) Read([]byte) (int, error) { return 0, errors.New("connection reset") }
