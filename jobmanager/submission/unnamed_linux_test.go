package submission

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// TestUploadHasNoName checks that a kill during an upload would leave no file.
func TestUploadHasNoName(t *testing.T) {
	s, err := OpenObjects(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	f, err := createUnnamed(s.temp)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("the file system has no files without a name")
	}
	defer f.Close()
	o, err := s.Receive(strings.NewReader("program"))
	if err != nil {
		t.Fatal(err)
	}
	if files, err := os.ReadDir(s.temp); err != nil || len(files) > 0 {
		t.Errorf("during the upload: %v, %v", files, err)
	}
	if err := errors.Join(o.Keep(), o.Close()); err != nil {
		t.Fatal(err)
	}
	if files, err := os.ReadDir(s.temp); err != nil || len(files) != 1 || !files[0].Type().IsRegular() {
		t.Errorf("after the upload: %v, %v", files, err)
	}
}
