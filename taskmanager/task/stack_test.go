package task

import (
	"fmt"
	"strings"
	"testing"
)

// A stack tells the program's code from Weir's access to state, and begins with the program's frame.
func TestBlameOfStack(t *testing.T) {
	for _, c := range []struct{ frames, first string }{ // first is "" for state
		{"time.Sleep main.lookUp main.enrich ~.Map", "main.lookUp"},
		{"net.Read example.com/db.Query main.enrich ~.Map", "main.enrich"},
		{"main.loopBody ~/statebackend/table.All main.enrich", "main.loopBody"},
		{"os.Write ~/statebackend/objstore.Put ~/statebackend/objstore.Retry ~/connectors/file.Commit", "os.Write"},
		{"os.ReadAt ~/statebackend/table.Get main.enrich", ""},
		{"example.com/sdk.Get ~/stores/s3.ReadAt ~/statebackend/table.Get main.enrich", ""},
		{"os.Write ~/statebackend/objstore.Put ~/taskmanager/task.skip main.Poll", ""},
	} {
		dump := "goroutine 7 [select]:\n"
		for f := range strings.FieldsSeq(strings.ReplaceAll(c.frames+" ~/taskmanager/task.turn", "~", module)) {
			dir, _, _ := strings.CutLast(f, ".")
			dump += fmt.Sprintf("%s(0x2a, {0x1, 0x2})\n\t%s/a.go:12 +0x1d\n", f, dir)
		}
		s, first := parseStacks(dump)[7].stack, ""
		if !s.inState() {
			first, _, _ = strings.Cut(s.around(s.userFrame()), "\n")
		}
		if first != c.first {
			t.Errorf("%s: the first frame is %q, want %q", c.frames, first, c.first)
		}
	}
}
