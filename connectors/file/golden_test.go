package file

import (
	"reflect"
	"testing"

	"github.com/weirstream/weir/internal/testutil/codectest"
)

// TestSinkStateGolden reads the elements of the states "pending", "held", "published" and "history".
func TestSinkStateGolden(t *testing.T) {
	codectest.Older(t,
		"\x01\x01\apending\x00Sstruct{Unfinished string;Finished string;Size int64;Checkpoint uint64;Growing bool}",
		"\a/out/.a\x06/out/a\x02\x01\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x01",
		pending{Unfinished: "/out/.a", Finished: "/out/a", Size: 258, Checkpoint: 3, Growing: true})
	codectest.Golden(t,
		"\x01\x01\apending\x00astruct{Unfinished string;Finished string;Size int64;Checkpoint uint64;Growing bool;Folder uint64}",
		"\a/out/.a\x06/out/a\x02\x01\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x01\x04\x00\x00\x00\x00\x00\x00\x00",
		pending{Unfinished: "/out/.a", Finished: "/out/a", Size: 258, Checkpoint: 3, Growing: true, Folder: 4})
	codectest.Golden(t,
		"\x01\x01\x05batch\x008struct{File string;Size int64;Begun int64;Subtask int32}",
		"\x06held-1\x02\x01\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00",
		batch{File: "held-1", Size: 258, Begun: 3, Subtask: 4})
	codectest.Golden(t,
		"\x01\x01\x06ledger\x00\x95\x02struct{Location string;Subfolders bool;Tallies []struct{Series struct{Owner string;Suffix string};"+
			"First struct{Incarnation uint64;Subtask uint64;Number uint64};Last struct{Incarnation uint64;Subtask uint64;Number uint64};"+
			"Files int64;Bytes int64;From int64;To int64;Dense bool}}",
		"\x04/out\x01\x01\x02a-\x03.gz"+
			"\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00"+
			"\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x06\x00\x00\x00\x00\x00\x00\x00"+
			"\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\x09\x00\x00\x00\x00\x00\x00\x00\x0a\x00\x00\x00\x00\x00\x00\x00\x01",
		ledger{Location: "/out", Subfolders: true, Tallies: []tally{{series{"a-", ".gz"}, serial{1, 2, 3}, serial{4, 5, 6}, 7, 8, 9, 10, true}}})
	codectest.Golden(t,
		"\x01\x01\ahistory\x00\xa4\x03struct{Author struct{Owner string;Suffix string};Time int64;Unsure bool;"+
			"Recoveries []struct{Series struct{Owner string;Suffix string};Time int64;Incarnation uint64;"+
			"Covered []struct{First struct{Incarnation uint64;Subtask uint64;Number uint64};"+
			"Last struct{Incarnation uint64;Subtask uint64;Number uint64}};"+
			"Parts []struct{Serial struct{Incarnation uint64;Subtask uint64;Number uint64};Size int64};"+
			"Lacked bool;Unsure bool}}",
		"\x02b-\x00\x06\x00\x00\x00\x00\x00\x00\x00\x01\x01\x02a-\x03.gz\x05\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00"+
			"\x01\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"+
			"\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00"+
			"\x01\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00"+
			"\x04\x00\x00\x00\x00\x00\x00\x00\x01\x00",
		history{Author: series{"b-", ""}, Time: 6, Unsure: true, Recoveries: []recovery{{
			Series: series{"a-", ".gz"}, Time: 5, Incarnation: 1, Covered: []span{{serial{1, 2, 0}, serial{1, 2, 3}}},
			Parts: []part{{serial{1, 2, 3}, 4}}, Lacked: true,
		}}})
}

// TestSectionsGolden fixes the layout of a file with results that are held back.
func TestSectionsGolden(t *testing.T) {
	const stored = "\x03d=1\x02a\n\x00\x03bc\n"
	want := []section{{"d=1", []byte("a\n")}, {"", []byte("bc\n")}}
	var got []section
	var written []byte
	for s, err := range sections([]byte(stored)) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, s)
		written = appendSection(written, s.folder, s.text)
	}
	if !reflect.DeepEqual(got, want) || string(written) != stored {
		t.Errorf("read as %q, and written as %q", got, written)
	}
}
