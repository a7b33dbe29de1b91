package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

type importedPayment struct {
	User   string
	Amount int64
}

// importedProgram has one of the operators of the savepoint "states", under another uid. With the
// argument "views", it has one of the savepoint "anonymous" instead.
func importedProgram(e *weir.Env) error {
	e.SetName("totals")
	in := e.From("payments", generator.Range(1, func(uint64) importedPayment { return importedPayment{} })).
		KeyBy(func(p importedPayment) string { return p.User })
	if slices.Contains(e.Args(), "views") {
		in.Process("views", func(s *weir.Setup) importedViews { return importedViews{s.Value[int64]("v")} }).Print()
	} else {
		in.Reduce("totals", func(a, _ importedPayment) importedPayment { return a }).Print()
	}
	return nil
}

type importedViews struct{ count *weir.Value[int64] }

func (importedViews) Process(*weir.Ctx[string], importedPayment, *weir.Collector[int64]) error {
	return nil
}

// TestImportShowsOperators follows the hints that list Flink's operators, and that show those which
// the types can't tell apart.
func TestImportShowsOperators(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	from, err := filepath.Abs("../../savepoint/flink/testdata/import/anonymous")
	if err != nil {
		t.Fatal(err)
	}
	check := func(flags ...string) string {
		args := slices.Concat([]string{"snapshot", "import", from, t.TempDir(), exe, "--check"}, flags, []string{"--", "views"})
		return weirCommand(t, nil, []string{envProgram + "=imported"}, args...).String()
	}
	follow := func(printed string, hint advice.Hint, fill ...string) string {
		return weirCommand(t, nil, nil, strings.Fields(advicetest.Command(t, printed, hint, fill...))[1:]...).String()
	}
	printed := check()
	id := regexp.MustCompile(`"(\w+)" \(.* has 999\) fits "views"`).FindStringSubmatch(printed)
	if id == nil {
		t.Fatal(printed)
	}
	if shown := follow(printed, advice.ShowOperator(from), "OLD", id[1]); strings.Count(shown, " 999\n") != 3 {
		t.Errorf("want three entries: %s", shown)
	}
	if shown := follow(check("--map-uid", "none=views"), advice.DescribeSnapshot(from).For("to list them")); !strings.Contains(shown, id[1]) {
		t.Errorf("want the operator %s: %s", id[1], shown)
	}
}

// TestSnapshotImport compares the output of `weir snapshot import` with a golden file.
func TestSnapshotImport(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	samples, err := filepath.Abs("../../savepoint/flink/testdata/import")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var all strings.Builder
	for _, args := range []string{
		"snapshot import FLINK/states DIR/to EXE",
		"snapshot import FLINK/drained DIR/to EXE -o json",
		"snapshot import FLINK/states DIR/to EXE -n --map-uid reduce=totals --check -o name",
		"snapshot import FLINK/states DIR/to EXE -n --map-uid reduce=totals --map-state totals:_op_state=value -- --rate 5",
		"snapshot state DIR/to totals -o jsonl",
		"snapshot import FLINK/finished DIR/other EXE -n --map-uid reduce=totals -o json",
		"snapshot import FLINK/states DIR/to EXE -n",
		"snapshot import FLINK/none DIR/to EXE",
		"snapshot import FLINK/states DIR/to -- EXE",
		"snapshot import FLINK/states DIR/to EXE --map-state old=new",
	} {
		r := weirCommand(t, nil, []string{envProgram + "=imported"},
			strings.Fields(strings.NewReplacer("EXE", exe, "FLINK", samples, "DIR", dir).Replace(args))...)
		fmt.Fprintf(&all, "$ weir %s\n%s\n", args, strings.NewReplacer(exe, "EXE", samples, "FLINK", dir, "DIR").Replace(r.String()))
	}
	golden(t, "import.txt", all.String())
}
