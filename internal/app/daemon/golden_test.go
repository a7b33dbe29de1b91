package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestOwnerGolden checks that the stored owner of a storage folder is recognized.
func TestOwnerGolden(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "owner-a=3Ab"), []byte("shop\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := tryClaim(t.Context(), dir, "a:b", "other")
	if err == nil || !strings.Contains(err.Error(), `belongs to "shop"`) {
		t.Errorf("another owner: %v", err)
	}
	if err := tryClaim(t.Context(), dir, "a:b", "shop"); err != nil {
		t.Errorf("the same owner: %v", err)
	}
}
