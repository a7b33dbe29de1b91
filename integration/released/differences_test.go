//go:build cluster

package released

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// difference is an edit that a released test needs to pass against the current code. The test is
// edited instead of skipped, so that its other assertions still count.
type difference struct {
	files    string // a pattern that begins with the release
	old, new string // a regular expression and its replacement
}

// differences may have only changes that docs/compatibility.md allows. A corrected wrong result must
// be listed in docs/upgrading-weir.md.
var differences = []difference{
	// A struct may get new fields, so its literals must name them.
	{"65fb166/window/window_test.go", `\{(\d+), (\d+), (-?\d+)\}`, "{Size: $1, Slide: $2, Offset: $3}"},

	// A stop publishes the results that RollInterval holds back.
	{"*/connectors/file/parquet_test.go", `(j\.Stop\(\)\s+if files := published\(t, dir\); len\(files\)) > 0`, "$1 == 0"},

	// Feed.Send does not wait until the record is read, so the savepoint could come first.
	{
		"*/connectors/wal/wal_test.go", `(?s)(func TestFieldOfBatchIsGone.*?\n)(.*?"in", old\))(.*?)(s := j\.Savepoint)`,
		`${1}read := make(chan bool); ${2}.Map("signal", func(r result) result { close(read); return r })${3}<-read; ${4}`,
	},

	// A small batch needs no file, so a test of a failing store must ask for one.
	{"*/connectors/wal/wal_test.go", `(newTable\(\)\.open)(\)\.NewWriter)`, "${1}, wal.FileSize(256)${2}"},

	// The test counts the fields of a codec that are not exported, to see whether it copies memory.
	{"*/codec/types_test.go", `NumField\(\) == 1`, `FieldByName("memory").Bool()`},

	// The text of messages is not promised.
	{"*/client/client_test.go", `JobManager answers at`, "JobManager responds at"},
	{"*/client/client_test.go", `it answers HTTP`, "it responds with HTTP"},
	{"*/client/client_test.go", `(its|unexpected) answer to`, "unexpected response to"},
	{"*/connectors/file/formats_test.go", "`line \"", "`line 2, \""},
	{"*/client/api/limit_test.go", `holds back event time`, "delays event time"},
	{"*/connectors/file/fieldcolumn_test.go", `column V holds`, "column V has"},
	{"*/connectors/http/*_test.go", `it answers( with)?`, "it responds with"},
	{"65fb166/client/client_test.go", `is no JobManager`, "is not a JobManager"},
	{"65fb166/client/operation_test.go", `"-m 127`, `"-m http://127`},
	{"65fb166/connectors/file/columns_test.go", `(9999, .*)invalid conversion`, "${1}outside the range of its field"},
	{"65fb166/connectors/file/formats_test.go", `be unpacked`, "be decompressed"},
	{"65fb166/connectors/file/formats_test.go", `is no Parquet`, "is not a Parquet"},
	{"65fb166/connectors/format/format_test.go", `is of Avro`, "is only for Avro"},
	{"65fb166/connectors/wal/wal_test.go", `no place`, "no store"},
	{"65fb166/joins_test.go", `there is no such join`, "can't be used in a join"},
	{"65fb166/weirtest/mistakes_test.go", `is to end FAILED:`, "must end FAILED, but is"},
	{"65fb166/weirtest/steps_test.go", `a parallelism is 1`, "the parallelism must be 1"},
	{"65fb166/weirtest/steps_test.go", `looks at what is`, "uses a field that is"},
	{"65fb166/window/window_test.go", `knows no time`, "has no time"},
	{"65fb166/windowed_test.go", `sessions become one`, "sessions can merge"},
	{"65fb166/windowed_test.go", `there is no saying`, "it would not be clear"},
}

// apply edits the releases in dir.
func (d difference) apply(t *testing.T, dir string) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, d.files)) // a malformed pattern matches nothing
	old, found := regexp.MustCompile(d.old), false
	for _, path := range paths {
		text, err := os.ReadFile(path)
		found = found || old.Match(text)
		if err = errors.Join(err, os.WriteFile(path, old.ReplaceAll(text, []byte(d.new)), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if !found {
		t.Errorf("no test in %s has %q; remove it from differences", d.files, d.old)
	}
}
