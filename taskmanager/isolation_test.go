package taskmanager

import (
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// TestInheritedEnv checks that workers get the listed variables, and never those of Weir.
func TestInheritedEnv(t *testing.T) {
	for _, name := range []string{"AWS_REGION", "WEIR_TOKEN", "PASSWORD_OF_OTHERS", "GOMEMLIMIT"} {
		t.Setenv(name, "1")
	}
	has := func(list []string, name string) bool {
		return slices.Contains((&ProcessLauncher{Environment: list}).inheritedEnv(), name+"=1")
	}
	for _, c := range []struct {
		list []string
		name string
		want bool
	}{
		{nil, "PASSWORD_OF_OTHERS", true}, {nil, "WEIR_TOKEN", false}, {nil, "GOMEMLIMIT", false},
		{[]string{"PATH", "AWS_*"}, "AWS_REGION", true}, {[]string{"PATH", "AWS_*"}, "PASSWORD_OF_OTHERS", false},
		{[]string{"*"}, "WEIR_TOKEN", false},
	} {
		if got := has(c.list, c.name); got != c.want {
			t.Errorf("with %v, %s is inherited: %v", c.list, c.name, got)
		}
	}
}

// TestReplacedBinary checks that a replaced binary in the cache is detected, even if its
// modification time is restored.
func TestReplacedBinary(t *testing.T) {
	c := &binaryCache{dir: t.TempDir(), mode: 0o700}
	sum := sha256.Sum256([]byte("program"))
	path := filepath.Join(c.dir, binaryName(sum[:]))
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	write("program")
	for range 2 {
		if !c.intact(path, sum[:], io.Discard) {
			t.Fatal("the binary is there")
		}
	}
	st, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	write("another")
	if err := os.Chtimes(path, time.Now(), st.ModTime()); err != nil {
		t.Fatal(err)
	}
	if c.intact(path, sum[:], io.Discard) {
		t.Error("another program would run")
	}
}
