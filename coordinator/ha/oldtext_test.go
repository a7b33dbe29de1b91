package ha

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
)

// TestOnlyOldEntriesAreParsed checks that the text of an entry counts only if the field is absent.
func TestOnlyOldEntriesAreParsed(t *testing.T) {
	const text = `operator "count", subtask 0, run r1, file shared/f1: object not found`
	var s JobState
	load := func(field string, m proto.Message) {
		b, err := proto.Marshal(m)
		if err := errors.Join(err, s.decode(field, b)); err != nil {
			t.Fatal(err)
		}
	}
	load("failures", &metapb.Failures{Failures: []*metapb.FailureRecord{{Cause: text}, {Cause: text, Uid: new("")}}})
	if s.Failures[0].GetUid() != "count" || s.Failures[1].GetUid() != "" {
		t.Errorf("the failures are %v", s.Failures)
	}
	load("operations/old", &metapb.Operation{Failure: text})
	load("operations/new", &metapb.Operation{Failure: text, Suspects: &metapb.Suspects{}})
	if len(s.Operations[0].Suspects.GetRuns()) != 1 || len(s.Operations[1].Suspects.GetRuns()) != 0 {
		t.Errorf("the operations are %v", s.Operations)
	}
}
