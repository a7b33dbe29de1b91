package jobbinary_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/cluster/jobbinary"
)

// envProgram names the environment variable that makes the test binary act as a job program.
const envProgram = "WEIR_TEST_PROGRAM"

func TestMain(m *testing.M) {
	switch os.Getenv(envProgram) {
	case "job":
		weir.Main(func(e *weir.Env) error {
			fmt.Fprintln(os.Stderr, "arguments:", len(e.Args()))
			e.From("numbers", generator.Range(10, func(i uint64) int64 { return int64(i) })).Print()
			return nil
		})
	case "talks":
		os.Stderr.Write(bytes.Repeat([]byte("0123456789abcde\n"), 1<<18)) // 4 MiB
		panic("at the end")
	}
	os.Exit(m.Run())
}

// TestPlan checks that Plan returns a program's plan, or explains why there is none.
func TestPlan(t *testing.T) {
	tool, err := exec.LookPath("go")
	if err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ binary, program, want string }{
		"a job":                       {self, "job", ""},
		"a program that writes a lot": {self, "talks", "job panicked before it wrote its plan: panic: at the end"},
		"a program that never calls Main": {
			tool, "", "job is not a Weir job: it uses github.com/weirstream/weir, but never calls weir.Main",
		},
	} {
		t.Run(name, func(t *testing.T) {
			said := ""
			plan, _, err := jobbinary.Program{Name: "job", Local: c.binary}.Plan(t.Context(), []string{"a b", ""},
				append(os.Environ(), envProgram+"="+c.program),
				io.Discard, func(line string) { said += line })
			switch {
			case c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), c.want)):
				t.Errorf("error %v, want %q", err, c.want)
			case c.want == "" &&
				(err != nil || len(plan.Operators) != 2 || plan.Args[0] != "a b" || !strings.Contains(said, "arguments: 2")):
				t.Errorf("%v, %v, said %q", plan, err, said)
			}
		})
	}
}

// TestCheck checks that Check accepts job binaries and identifies other files, without running
// them.
func TestCheck(t *testing.T) {
	tool, err := exec.LookPath("go")
	if err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	text := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(text, []byte("PK\x03\x04"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ path, arch, want string }{
		{self, runtime.GOARCH, ""}, {self, "", ""},
		{self, "mips", "orders is built for " + runtime.GOARCH + ", the cluster's machines are mips"},
		{tool, "", "orders is not a Weir job: it does not use github.com/weirstream/weir"},
		{text, "", "orders is a zip or jar file, not a Linux program"},
	} {
		f, err := os.Open(c.path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		pkg, err := jobbinary.Check(f, "orders", c.arch)
		if c.want == "" &&
			(err != nil || !strings.HasPrefix(pkg, "github.com/weirstream/weir/internal/cluster/jobbinary")) ||
			c.want != "" && (err == nil || err.Error() != c.want) {
			t.Errorf("%s for %q: %q, %v; want %q", c.path, c.arch, pkg, err, c.want)
		}
	}
}
