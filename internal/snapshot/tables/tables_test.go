package tables

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

// TestStoredSnapshots exports and imports snapshots of real jobs, one with records in flight.
func TestStoredSnapshots(t *testing.T) {
	for _, from := range []string{"../../../integration/local/testdata/v1/unaligned/chk-2", "../../../savepoint/testdata/v1/job/chk-3"} {
		for _, format := range formats {
			to := imported(t, export(t, from, format, Selection{}), Options{})
			assertSame(t, from, to)
			if r := must(savepoint.Verify(t.Context(), to)); len(r.Problems) > 0 {
				t.Error(r.Problems)
			}
		}
	}
}

const (
	annRow = `{"key":"ann","Balance":9007199254740993,"Seen":"2001-09-09T01:46:40.000000001Z","Owner":{"Name":"Ann"},"Tags":[{"N":1},{"N":255}]}`
	bobRow = `{"key":"bob","Balance":-5,"Seen":"2001-09-09T01:46:40.000000000Z","Owner":null,"Tags":[]}`
)

func TestRefusedRows(t *testing.T) {
	dir := export(t, bank(t), JSONLines, Selection{})
	file := filepath.Join(dir, "bank.account.jsonl")
	if text := string(must(os.ReadFile(file))); !strings.Contains(text, annRow+"\n") || !strings.Contains(text, bobRow+"\n") {
		t.Fatal(text)
	}
	for _, c := range [][3]string{
		{`"Balance":-5,`, ``, `row 2, column "Balance": it is missing`},
		{`"Balance":-5,`, `"Balance":-5,"Bonus":1,`, `row 2, column "Bonus": state "account" of operator "bank" has no such column`},
		{`-5`, `null`, `row 2, column "Balance": it is null`},
		{`-5`, `"5"`, `row 2, column "Balance": "5" does not fit into int64`},
		{`-5`, `9223372036854775808`, `row 2, column "Balance"`},
		{`740993`, `740992.0`, `row 1, column "Balance": 9007199254740992.0 is a floating-point number`},
		{`"bob"`, `null`, `row 2, column "key": it is null`},
		{`"bob"`, `7`, `row 2, column "key": 7 does not fit into string`},
		{`"bob"`, `"ann"`, `row 2, column "key": the key "ann" is a duplicate of row 1`},
		{`255`, `256`, `row 1, column "Tags": field [].N: 256 does not fit into uint8`},
		{`{"Name":"Ann"}`, `{}`, `row 1, column "Owner": field Name: it is missing`},
		{`"2001-09-09T01:46:40.000000001Z"`, `1000000000`, `row 1, column "Seen"`},
		{`"Tags":[]}`, `"Tags":[]`, `row 2: it is not JSON`},
		{`"bob"`, "\"\xff\"", `row 2: it is not JSON: invalid UTF-8`},
		{annRow, `key,Balance`, `row 1: it is not an object`},
	} {
		check(t, os.Remove(file), os.WriteFile(file, []byte(strings.Replace(annRow+"\n"+bobRow, c[0], c[1], 1)), 0o666))
		assertRefused(t, dir, Options{}, `file "bank.account.jsonl": `+c[2])
	}
	check(t, os.WriteFile(file, []byte(strings.Replace(annRow, "T01:46:40.000000001Z", " 01:46:40", 1)), 0o666))
	assertRefused(t, dir, Options{}, `column "Seen": its times had 9 digits after the second and now have 0`)
}

func TestRefusedFolders(t *testing.T) {
	from := bank(t)
	const table = "bank.account.jsonl"
	write := func(name, text string) func(string) {
		return func(dir string) { check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o666)) }
	}
	remove := func(name string) func(string) {
		return func(dir string) { check(t, os.RemoveAll(filepath.Join(dir, name))) }
	}
	change := func(name, old, with string) func(string) {
		return func(dir string) { replace(t, filepath.Join(dir, name), old, with) }
	}
	for _, c := range []struct {
		spoil func(dir string)
		o     Options
		want  string
	}{
		{remove(table), Options{}, `the file "bank.account.jsonl" is missing`},
		{remove(table), Options{Base: from}, `the file "bank.account.jsonl" is missing`},
		{remove(manifestFile), Options{}, "it is no complete export"},
		{remove(restFolder), Options{}, "pass the original with --base"},
		{write("bank.account.parquet", "PAR1"), Options{}, `both "bank.account.jsonl" and "bank.account.parquet"`},
		{write("fixed.parquet", "PAR1"), Options{}, `"fixed.parquet" in`},
		{func(dir string) { remove(table)(dir); write("bank.account.parquet", "")(dir) }, Options{}, "it is not a Parquet file"},
		{func(dir string) { remove(table)(dir); write("bank.account.parquet", "PAR1..")(dir) }, Options{}, "can't be read as Parquet"},
		{write("bank.account.xls", "?"), Options{}, `"bank.account.xls" in`},
		{write("fixed", "PAR1"), Options{}, `"fixed" in`},
		{change("bank.due.jsonl", `"1970-01-01T00:00:00.005Z"`, "5"), Options{}, `column "time": 5 is not a time`},
		{remove("none"), Options{Base: bank(t)}, "is not the snapshot that was exported"},
		{remove("none"), Options{Selection: Selection{States: []string{"acount"}}}, `there is no state "acount"`},
		{change(manifestFile, `"version": 2`, `"version": 3`), Options{}, "has version 3"},
		{change(manifestFile, `"due"`, `"other"`), Options{}, `lists no file for state "due"`},
		{change("bank.due.jsonl", ".005Z", ".005+02"), Options{}, `row 1, column "time": the time has a zone`},
		{change("bank.due.jsonl", ".005Z", ".0051Z"), Options{}, "date_trunc('millisecond'"},
		{change("source.weir.splits.jsonl", `"index":1`, `"index":0`), Options{}, `row 2, column "subtask", "index": the key 0, 0 is a duplicate`},
		{change("source.weir.splits.jsonl", `"subtask":0`, `"subtask":1`), Options{}, `row 1, column "subtask"`},
		{change("source.weir.splits.jsonl", `null`, `"{}"`), Options{}, "a source is moved by an edit"},
	} {
		dir := export(t, from, JSONLines, Selection{})
		c.spoil(dir)
		assertRefused(t, dir, c.o, c.want)
	}
}

func TestTargets(t *testing.T) {
	from := bank(t)
	dir := export(t, from, Parquet, Selection{})
	for _, to := range []string{from, filepath.Join(from, "inside"), dir} {
		_, exportErr := Export(t.Context(), from, to, ExportOptions{Format: Parquet})
		_, importErr := Import(t.Context(), dir, to, Options{Base: from})
		_, restErr := Import(t.Context(), dir, to, Options{})
		if !errors.Is(exportErr, savepoint.ErrTarget) || !errors.Is(importErr, savepoint.ErrTarget) || !errors.Is(restErr, savepoint.ErrTarget) {
			t.Errorf("%s: %v, %v, %v", to, exportErr, importErr, restErr)
		}
	}
	if listed := must(savepoint.List(t.Context(), filepath.Dir(dir))); len(listed) > 0 {
		t.Errorf("%s is listed as a snapshot", listed[0].Location)
	}
}

// TestConcurrentExports checks that an export that loses the race for a folder leaves the files of
// the other one alone.
func TestConcurrentExports(t *testing.T) {
	from := bank(t)
	for range 20 {
		to := fresh(t)
		var errs [2]error
		var wg sync.WaitGroup
		for i := range errs {
			wg.Go(func() { _, errs[i] = Export(t.Context(), from, to, ExportOptions{Format: Parquet}) })
		}
		wg.Wait()
		if (errs[0] == nil) == (errs[1] == nil) || !errors.Is(errors.Join(errs[:]...), savepoint.ErrTarget) {
			t.Fatalf("want one success and one refusal, got %v", errs)
		}
		must(Import(t.Context(), to, fresh(t), Options{}))
	}
}

// TestDamagedSnapshot checks that an export that fails at its second table leaves nothing.
func TestDamagedSnapshot(t *testing.T) {
	w := must(savepoint.Create(t.Context(), fresh(t), "damaged"))
	check(t, must(w.Operator("a", 1).Values[int, int]("s")).Put(1, 1))
	values := must(w.Operator("b", 1).Values[int, uint64]("s"))
	for i := range 10_000 {
		check(t, values.Put(i, uint64(i)*0x9e3779b97f4a7c15))
	}
	from, to := must(w.Finish()).Location, fresh(t)
	check(t, os.Remove(must(filepath.Glob(from + "/s*"))[0]))
	_, err := Export(t.Context(), from, to, ExportOptions{Format: Parquet})
	if left, _ := os.ReadDir(to); !errors.Is(err, savepoint.ErrDamaged) || len(left) > 0 {
		t.Errorf("%v, and %v is left", err, left)
	}
}

// TestChosenStates checks the ways to replace one state and keep the others.
func TestChosenStates(t *testing.T) {
	from, choice := bank(t), Selection{[]string{"bank"}, []string{"account"}}
	want := maps.Clone(accounts)
	want["bob"] = account{Balance: 100, Seen: accounts["bob"].Seen}
	part, whole := export(t, from, JSONLines, choice), export(t, from, JSONLines, Selection{})
	for _, dir := range []string{part, whole} {
		replace(t, filepath.Join(dir, "bank.account.jsonl"), `-5`, `100`)
	}
	expected := imported(t, whole, Options{})
	if got := accountsIn(t, expected); !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	check(t, os.Remove(filepath.Join(whole, "bank.due.jsonl")))
	assertSame(t, expected, imported(t, part, Options{}))
	assertSame(t, expected, imported(t, whole, Options{Selection: choice}))
	assertSame(t, expected, imported(t, filepath.Join(whole, "bank.account.jsonl"), Options{}))

	moved, alone := fresh(t), filepath.Join(t.TempDir(), "my fix")
	check(t, os.Rename(from, moved), os.Link(filepath.Join(part, "bank.account.jsonl"), alone))
	assertRefused(t, part, Options{}, "if it has moved, pass it with --base")
	assertRefused(t, alone, Options{Base: filepath.Join(whole, restFolder), Selection: choice}, "its keyed states are empty")
	assertSame(t, expected, imported(t, part, Options{Base: moved}))
	assertSame(t, expected, imported(t, alone, Options{Base: moved, Selection: choice}))
}

// TestSeed imports a table in two parts, as other programs write them, for a program.
func TestSeed(t *testing.T) {
	dir, o := t.TempDir(), Options{Plan: bankPlan(), Selection: Selection{States: []string{"account"}}}
	bob := `{"tags":[],"__index_level_0__":7,"owner":null,"seen":"2001-09-09 03:46:40+02","balance":-5.0,"KEY":"bob"}`
	check(t, os.WriteFile(filepath.Join(dir, "part 1.json"), []byte("\uFEFF"+annRow+"\r\n\r\n"), 0o666),
		os.WriteFile(filepath.Join(dir, "part 2.json"), []byte(bob), 0o666), os.WriteFile(filepath.Join(dir, "_SUCCESS"), nil, 0o666))
	want, zoned := maps.Clone(accounts), accounts["bob"]
	zoned.Seen = zoned.Seen.In(time.FixedZone("", 2*3600))
	if want["bob"] = zoned; !reflect.DeepEqual(accountsIn(t, imported(t, dir, o)), want) {
		t.Errorf("%v, want %v", accountsIn(t, imported(t, dir, o)), want)
	}
	exported := filepath.Join(export(t, bank(t), Parquet, Selection{}), "bank.account.parquet")
	if seed := imported(t, exported, Options{Plan: bankPlan()}); !reflect.DeepEqual(accountsIn(t, seed), accounts) || len(contents(t, seed)) != 4 {
		t.Errorf("the seed from a file of an export has %q", contents(t, seed))
	}
	assertRefused(t, dir, Options{Plan: bankPlan()}, `say which state "part 1.json" is for`)
	check(t, os.WriteFile(filepath.Join(dir, "part 3.json"), []byte(annRow), 0o666))
	assertRefused(t, dir, o, `file "part 3.json": row 1, column "key": the key "ann" is a duplicate of row 1 of "part 1.json"`)
}

// A time that names its location is read in it, as by an edit.
func TestTimesWithLocations(t *testing.T) {
	dir := export(t, bank(t), JSONLines, Selection{})
	for _, text := range []string{"2026-03-02 00:30:00", "2026-03-02T00:30:00+01:00", "2026-03-01T23:30:00Z", "@1772407800+0"} {
		bob := strings.Replace(bobRow, "2001-09-09T01:46:40.000000000Z", text+"[Europe/Berlin]", 1)
		check(t, os.WriteFile(filepath.Join(dir, "bank.account.jsonl"), []byte(annRow+"\n"+bob), 0o666))
		if got := accountsIn(t, imported(t, dir, Options{}))["bob"].Seen; got.String() != "2026-03-02 00:30:00 +0100 CET" {
			t.Errorf("%s is imported as %v", text, got)
		}
	}
}

// TestParts checks that no file of a table is skipped because of its name, or because it is a link.
func TestParts(t *testing.T) {
	from := bank(t)
	dir, seed, bob := export(t, from, JSONLines, Selection{}), t.TempDir(), fresh(t)
	parts := filepath.Join(dir, "bank.account")
	check(t, os.Remove(parts+".jsonl"), os.Mkdir(parts, 0o777), os.WriteFile(dir+"/notes.txt", []byte("?"), 0o666),
		os.WriteFile(parts+"/a.json", []byte(annRow), 0o666), os.WriteFile(bob, []byte(bobRow), 0o666), os.Symlink(bob, parts+"/000001_0"))
	assertSame(t, from, imported(t, dir, Options{}))
	o := Options{Plan: bankPlan(), Selection: Selection{States: []string{"account"}}}
	if got := accountsIn(t, imported(t, parts, o)); !reflect.DeepEqual(got, accounts) {
		t.Errorf("%v, want %v", got, accounts)
	}
	check(t, os.WriteFile(seed+"/bank.due.jsonl", []byte(`{"key":"ann","time":1700000000}`), 0o666))
	assertRefused(t, seed, Options{Plan: bankPlan()}, "a number has no unit")
	check(t, os.WriteFile(seed+"/bank.account.jsonl.gz", []byte("?"), 0o666))
	assertRefused(t, seed, Options{Plan: bankPlan()}, `say which state "bank.account.jsonl.gz" is for`)
}

// TestExportIsNoSnapshot checks that neither an export nor its restFolder is accepted as a
// snapshot.
func TestExportIsNoSnapshot(t *testing.T) {
	dir, moved := export(t, bank(t), Parquet, Selection{}), fresh(t)
	check(t, os.CopyFS(moved, os.DirFS(filepath.Join(dir, restFolder))))
	for _, from := range []string{dir, moved} {
		_, exportErr := Export(t.Context(), from, fresh(t), ExportOptions{Format: Parquet})
		_, copyErr := savepoint.Copy(t.Context(), from, fresh(t), metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE)
		_, editErr := savepoint.Transform(t.Context(), from, fresh(t))
		for _, err := range []error{exportErr, copyErr, editErr} {
			if !errors.Is(err, savepoint.ErrNotFound) || !strings.Contains(err.Error(), "weir snapshot import") {
				t.Errorf("%s: %v", from, err)
			}
		}
	}
}

// TestMovedTable checks that escaped bytes are not mistaken for text when the manifest is missing.
func TestMovedTable(t *testing.T) {
	w := must(savepoint.Create(t.Context(), fresh(t), "bytes"))
	check(t, must(w.Operator("o", 1).Values[string, int]("s")).Put("a\xff", 1))
	from := must(w.Finish()).Location
	o := Options{Base: from, Selection: Selection{States: []string{"s"}}}
	for _, format := range formats {
		dir, alone := export(t, from, format, Selection{}), fresh(t)
		renamed := filepath.Join(dir, "fixed."+string(format))
		check(t, os.Rename(filepath.Join(dir, "o.s."+string(format)), renamed), os.Link(renamed, alone))
		assertSame(t, from, imported(t, renamed, o))
		if format == Parquet {
			assertSame(t, from, imported(t, alone, o))
		} else {
			assertRefused(t, alone, o, `row 1, column "key"`, "is text or stands for bytes")
		}
	}
}

// TestLateForms checks values that need a different column type, but occur long after the first
// row.
func TestLateForms(t *testing.T) {
	w := must(savepoint.Create(t.Context(), fresh(t), "late"))
	timers := must(w.Operator("o", 1).Timers[string]("t"))
	for i := range int64(2 * restartRows) {
		check(t, timers.Put("a", i))
	}
	check(t, timers.Put("a", 1<<62))
	from := must(w.Finish()).Location
	assertSame(t, from, imported(t, export(t, from, Parquet, Selection{}), Options{}))
}

// FuzzTable checks that any file is refused, or gives values that the program can read.
func FuzzTable(f *testing.F) {
	from := bank(f)
	for _, format := range formats {
		f.Add(must(os.ReadFile(filepath.Join(export(f, from, format, Selection{}), "bank.account."+string(format)))))
	}
	f.Fuzz(func(t *testing.T, table []byte) {
		file := filepath.Join(t.TempDir(), "table")
		check(t, os.WriteFile(file, table, 0o666))
		r, err := Import(t.Context(), file, fresh(t), Options{Plan: bankPlan(), Selection: Selection{States: []string{"account"}}})
		if err == nil {
			accountsIn(t, r.Location)
		} else if !errors.Is(err, ErrRefused) {
			t.Error(err)
		}
	})
}
