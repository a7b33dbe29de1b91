package oldtext

import (
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/cluster/job"
)

// The texts in this file are those of released programs. Do not adapt them to today's wording.

func TestFailures(t *testing.T) {
	const (
		count = `operator "count", subtask 1 of 2: `
		chk   = "0123456789abcdef0123456789abcdef/chk-7"
	)
	for _, tc := range []struct {
		text, uid, runs, files string
	}{
		{text: "exit status 2"},
		{text: `operator "a \"b\"", subtask 0 of 4, at key 7 (key group 12): panic: corrupt`, uid: `a "b"`},
		{text: count + "exchange records with worker 4294967298: EOF", uid: "count"},
		{text: "write keyed state: run r1: create object shared/r1-0.sst: context deadline exceeded"},
		{
			text: "merge runs of keyed state: run r1, file shared/r1-0.sst, offset 4096: read: checksum mismatch",
			runs: "r1", files: "r1-0.sst",
		},
		{
			text: count + "read run r1, file 3.sst: read 512 bytes at offset 0: input/output error",
			uid:  "count", runs: "r1", files: "3.sst",
		},
		{text: "preload run r1: open object shared/r1-0.sst: object not found", runs: "r1", files: "r1-0.sst"},
		{
			text: count + "restore records in flight: open object chk-7/inflight-1-1-e1.n1: object not found",
			uid:  "count", files: "inflight-1-1-e1.n1",
		},
		{
			text:  `write savepoint /s: operator "out", subtask 0, run task-owned file, file taskowned/0123456789ab-1-0-3: object not found`,
			files: "0123456789ab-1-0-3",
		},
		{
			text: count + "read operator state from s3://b/" + chk + "/_metadata: object not found",
			uid:  "count", files: chk + "/_metadata",
		},
	} {
		s := Suspects(tc.text)
		runs := strings.Join(s.GetRuns(), " ")
		files := strings.Join(s.GetFiles(), " ")
		if Operator(tc.text) != tc.uid || runs != tc.runs || files != tc.files {
			t.Errorf("%+v: operator %q, suspects %v", tc, Operator(tc.text), s)
		}
	}
	if uid := Operator(`enumerator of "files": permission denied`); job.EnumeratorOf(uid) != "files" {
		t.Errorf("the enumerator has the uid %q", uid)
	}
}

func TestNotSkipped(t *testing.T) {
	const why = "the record is not skipped automatically: it stands for the rest of a file"
	if got := NotSkipped("panic\nit fails; " + why + "\nstack"); got != why {
		t.Errorf("got %q, want %q", got, why)
	}
}

func TestDisk(t *testing.T) {
	for cause, want := range map[string]bool{
		`operator "count": evict: write /data/tm1/workers/j-1/run: no space left on device`:        true,
		"mkdir /data/tm1/workers/j-1: disk quota exceeded":                                         true,
		"write /data/tm1/binaries/x: copy_file_range: no space left on device":                     true,
		"write /data/tm10/workers/j-1/run: no space left on device":                                false,
		"write /shared/data/tm1/chk-1: no space left on device":                                    false,
		"import /data/tm1/workers/j-1/run: write /shared/checkpoints/run: no space left on device": false,
		"open /data/tm1/workers/j-1/run: too many open files":                                      false,
	} {
		if _, got := Disk(cause, "/data/tm1/"); got != want {
			t.Errorf("%s: %v, want %v", cause, got, want)
		}
	}
}
