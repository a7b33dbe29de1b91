package buildflags

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestNames: flags.mk sets exactly the names that this package reads. A missing name would silently change
// builds.
func TestNames(t *testing.T) {
	for _, name := range []string{"VERSION", "BUILD_FLAGS", "BUILD_TAGS", "LDFLAGS", "GCFLAGS", "NOT_INLINED_LIBRARIES", "NOT_INLINED_WEIR", "BUILD_ENV"} {
		if values()[name] == "" {
			t.Errorf("flags.mk sets no %s", name)
		}
	}
	if len(values()) != 8 {
		t.Errorf("flags.mk sets unused names: %v", values())
	}
}

func TestCommand(t *testing.T) {
	t.Setenv("GOFLAGS", `-mod=mod -tags=mine,too -gcflags=all=-N "-gcflags=fmt=-N -l" '-gcflags=io=-N -l'`)
	cmd := Command("./cmd/weir", "bin/weir")
	if got, want := strings.Join(cmd.Args, "|"), "go|build|-trimpath|-tags=mine,too,grpcnotrace|"+strings.Join(compilerFlags(), "|")+
		"|-gcflags=all=-N|-gcflags=fmt=-N -l|-gcflags=io=-N -l|-ldflags=-s -w|-o|bin/weir|./cmd/weir"; got != want {
		t.Errorf("args\n got %s\nwant %s", got, want)
	}
	if !slices.Contains(cmd.Env, "CGO_ENABLED=0") || !slices.Contains(cmd.Env, "GOTOOLCHAIN=auto") {
		t.Errorf("environment lacks CGO_ENABLED=0 or GOTOOLCHAIN=auto")
	}
}

// TestMake: make compiles with the flags of Args, so `weir run` reuses what make has compiled.
func TestMake(t *testing.T) {
	out, err := exec.Command("make", "--dry-run", "-C", "../..", "build").Output()
	if err != nil {
		t.Fatal(err)
	}
	if want := `"` + strings.Join(compilerFlags(), `" "`) + `" -o`; !strings.Contains(string(out), want) {
		t.Errorf("make build runs\n%s\nwhich lacks\n%s", out, want)
	}
}

func TestParseIgnoresComments(t *testing.T) {
	got := parse("# A := b\nC := d e \n\n")
	if len(got) != 1 || got["C"] != "d e" {
		t.Errorf("got %q", got)
	}
}
