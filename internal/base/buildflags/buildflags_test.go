package buildflags

import (
	"slices"
	"strings"
	"testing"
)

// TestNames: flags.mk sets exactly the names that this package reads. A missing name would silently change
// builds.
func TestNames(t *testing.T) {
	for _, name := range []string{"VERSION", "BUILD_FLAGS", "BUILD_TAGS", "LDFLAGS", "GCFLAGS", "BUILD_ENV"} {
		if values()[name] == "" {
			t.Errorf("flags.mk sets no %s", name)
		}
	}
	if len(values()) != 6 {
		t.Errorf("flags.mk sets unused names: %v", values())
	}
}

func TestCommand(t *testing.T) {
	for goflags, want := range map[string]string{
		"-mod=mod":                "-tags=grpcnotrace,disable_grpc_modules|-ldflags=-s -w|-gcflags=all=-dwarf=false",
		"-mod=mod -tags=mine,too": "-tags=mine,too,grpcnotrace,disable_grpc_modules|-ldflags=-s -w|-gcflags=all=-dwarf=false",
		`"--tags=mine"`:           "-tags=mine,grpcnotrace,disable_grpc_modules|-ldflags=-s -w|-gcflags=all=-dwarf=false",
		`"-gcflags=all=-N -l"`:    "-tags=grpcnotrace,disable_grpc_modules|-ldflags=-s -w",
	} {
		t.Setenv("GOFLAGS", goflags)
		cmd := Command("./cmd/weir", "bin/weir")
		if got, want := strings.Join(cmd.Args, "|"), "go|build|-trimpath|"+want+"|-o|bin/weir|./cmd/weir"; got != want {
			t.Errorf("GOFLAGS=%s\n got %s\nwant %s", goflags, got, want)
		}
		if !slices.Contains(cmd.Env, "CGO_ENABLED=0") || !slices.Contains(cmd.Env, "GOTOOLCHAIN=auto") {
			t.Errorf("environment lacks CGO_ENABLED=0 or GOTOOLCHAIN=auto")
		}
	}
}

func TestParseIgnoresComments(t *testing.T) {
	got := parse("# A := b\nC := d e \n\n")
	if len(got) != 1 || got["C"] != "d e" {
		t.Errorf("got %q", got)
	}
}
