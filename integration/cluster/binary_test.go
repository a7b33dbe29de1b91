//go:build cluster

package cluster

import (
	"debug/elf"
	"debug/gosym"
	"os"
	"testing"

	"github.com/weirstream/weir/integration/harness"
)

// TestBinarySize limits the size of a job binary that uses the file source and sink, which include
// Parquet. The binary has 36 MB. It grows by a fifth if a change forces the linker to keep methods
// that are never called.
func TestBinarySize(t *testing.T) {
	const maxSize = 37e6
	info, err := os.Stat(harness.Binary(t, "./examples/wordcount"))
	if err != nil {
		t.Fatal(err)
	}
	if info.Size() > maxSize {
		t.Errorf("examples/wordcount has %d bytes, and the limit is %.0f", info.Size(), maxSize)
	}
}

// TestInlining checks that the small functions on the per-record path are inlined into the generic
// code of a job; see inlined.go in the root package. The linker drops a function that is inlined
// everywhere, so it must be missing from the binary's function table. Only its name remains, for
// stack traces.
func TestInlining(t *testing.T) {
	program, err := elf.Open(harness.Bench(t))
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	lines, err := program.Section(".gopclntab").Data()
	if err != nil {
		t.Fatal(err)
	}
	table, err := gosym.NewTable(nil, gosym.NewLineTable(lines, program.Section(".text").Addr))
	if err != nil {
		t.Fatal(err)
	}
	for name, called := range map[string]bool{
		"statebackend/table.(*Store).Freeze":  true,
		"statebackend/table.(*Store).SetWord": false, "statebackend/table.(*Store).Owns": false, "operator.(*Sum).Add": false,
	} {
		if (table.LookupFunc("github.com/weirstream/weir/"+name) != nil) != called {
			t.Errorf("function %s is in the binary: %v, want the opposite", name, !called)
		}
	}
}
