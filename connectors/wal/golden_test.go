package wal

import (
	"testing"

	"github.com/weirstream/weir/internal/testutil/codectest"
)

// TestSinkStateGolden reads the elements of the states "pending", "taken" and "unfinished".
func TestSinkStateGolden(t *testing.T) {
	codectest.Older(t,
		"\x01\x01\apromise\x00jstruct{ID string;Checkpoint uint64;Subtask int32;Records uint64;Files []string;Job string;Operator string}",
		"\x05batch\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x02\x01x\x01y\x03job\x03out",
		promise{ID: "batch", Checkpoint: 2, Subtask: 3, Records: 4, Files: []string{"x", "y"}, Job: "job", Operator: "out"})
	codectest.Golden(t,
		"\x01\x01\x05taken\x00Bstruct{Job string;Operator string;Subtask int32;Checkpoint uint64}",
		"\x03job\x03out\x03\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00",
		taken{Job: "job", Operator: "out", Subtask: 3, Checkpoint: 2})
	codectest.Older(t,
		"\x01\x01\x0aunfinished\x00\x25struct{Records uint64;Files []string}",
		"\x04\x00\x00\x00\x00\x00\x00\x00\x02\x01x\x01y",
		unfinished{Records: 4, Files: []string{"x", "y"}})
}

// TestInlineGolden reads elements of "pending" and "unfinished" that contain records.
func TestInlineGolden(t *testing.T) {
	codectest.Golden(t,
		"\x01\x01\apromise\x00\x77struct{ID string;Checkpoint uint64;Subtask int32;Records uint64;Files []string;Job string;Operator string;Inline bytes}",
		"\x05batch\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00"+
			"\x02\x01x\x28(in the snapshot, for Weir 0.4 or later)\x03job\x03out\x04rows",
		promise{
			ID: "batch", Checkpoint: 2, Subtask: 3, Records: 4, Files: []string{"x", inlineName}, Job: "job", Operator: "out",
			Inline: []byte("rows"),
		})
	codectest.Golden(t,
		"\x01\x01\x0aunfinished\x00\x32struct{Records uint64;Files []string;Inline bytes}",
		"\x04\x00\x00\x00\x00\x00\x00\x00\x01\x01x\x04rows",
		unfinished{Records: 4, Files: []string{"x"}, Inline: []byte("rows")})
}
