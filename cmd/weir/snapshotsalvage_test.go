package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/savepoint"
)

// rottenSavepoint returns a savepoint, and a copy of it with one damaged block.
func rottenSavepoint(t *testing.T) (whole, rotten string) {
	whole, rotten = t.TempDir(), t.TempDir()
	w, err := savepoint.Create(t.Context(), whole, "bank")
	if err != nil {
		t.Fatal(err)
	}
	values, err := w.Operator("accounts", 2).Values[string, int64]("cents")
	for i, r := 0, rand.New(rand.NewPCG(5, 0)); i < 20_000 && err == nil; i++ {
		err = values.Put(fmt.Sprint("key", i), r.Int64())
	}
	_, err2 := w.Finish()
	if err := errors.Join(err, err2, os.CopyFS(rotten, os.DirFS(whole))); err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(filepath.Join(rotten, "*.sst")) // the pattern is valid
	b, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(files[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
	return whole, rotten
}

// TestSkipDamaged follows the hints of an export and an edit of a damaged savepoint. What the results
// have, and the keys that the last hint shows, must together be the state of the undamaged one.
func TestSkipDamaged(t *testing.T) {
	testsize.Large(t)
	whole, rotten := rottenSavepoint(t)
	dir := t.TempDir()
	run := func(exit int, line string) commandResult {
		t.Helper()
		r := weirCommand(t, nil, nil, strings.Fields(line)[1:]...)
		if r.exit != exit {
			t.Fatalf("%s: %v", line, r)
		}
		return r
	}
	followRefusal := func(line string, hint advice.Hint) commandResult {
		t.Helper()
		return run(0, line+" "+advicetest.Command(t, run(exitIncompatible, line).stderr, hint))
	}
	lines := func(text string) []string { return slices.Sorted(strings.Lines(text)) }
	check := func(result, printed, added string) {
		t.Helper()
		lost := run(0, advicetest.Command(t, printed, advice.ShowKeyGroups("accounts", advicetest.Any), "OLDER", whole)).stdout
		got, want := run(0, "weir snapshot state "+result+" accounts").stdout, run(0, "weir snapshot state "+whole+" accounts").stdout
		if n := len(lines(lost)); n == 0 || n > 1000 || !slices.Equal(lines(got+lost), lines(want+added)) {
			t.Errorf("%s has %d keys, and %d are named as lost, of %d", result, len(lines(got)), n, len(lines(want)))
		}
	}
	exported := followRefusal("weir snapshot export "+rotten+" "+dir+"/tables", advice.SkipDamaged(advicetest.Any))
	imported := run(0, advicetest.Command(t, exported.stderr, advice.ImportTables(dir+"/tables", advicetest.Any), " TO", " "+dir+"/imported"))
	check(dir+"/imported", exported.stderr, "")
	check(dir+"/imported", imported.stderr, "")

	refused := run(exitNotFound, "weir snapshot export "+dir+"/tables "+dir+"/other")
	imported = run(0, advicetest.Command(t, refused.stderr, advice.ImportTables(dir+"/tables", ""), " TO", " "+dir+"/again"))
	check(dir+"/again", imported.stderr, "")

	edited := followRefusal("weir snapshot edit "+rotten+" "+dir+"/edited --operator accounts --state cents --key new --set 7",
		advice.SkipDamaged(advicetest.Any))
	check(dir+"/edited", edited.stderr, `cents["new"] = 7`+"\n")
}

func TestChangedTTLIsShown(t *testing.T) {
	from, to := time.Unix(60, 0), time.Unix(120, 0)
	c := api.EntryChange{
		Operator: "op", Change: savepoint.Changed, EntryPlace: api.EntryPlace{State: "seen", Key: "1"}, From: "true", To: "true",
		FromWritten: &from, ToWritten: &to,
	}
	if got, want := changeLine(c), "~ op seen[1] = true, TTL from 1970-01-01T00:01:00Z -> 1970-01-01T00:02:00Z"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
