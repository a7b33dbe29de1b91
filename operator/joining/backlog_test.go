package joining

import (
	"testing"

	"github.com/weirstream/weir/internal/testutil/codectest"
)

// integration/views tests the behaviour of a Backlog.

func TestBacklogGolden(t *testing.T) {
	codectest.Golden(t,
		"\x01\x01\x0aunfinished\x00\x5astruct{Row struct{Hash uint64;JoinKey string;Right bool;Key string};Time int64;From bytes}",
		"\x01\x00\x00\x00\x00\x00\x00\x00\x02on\x01\x03key\x02\x00\x00\x00\x00\x00\x00\x00\x04from",
		unfinished{Row: Row{Hash: 1, JoinKey: "on", Right: true, Key: "key"}, Time: 2, From: []byte("from")})
}
