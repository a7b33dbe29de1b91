package task

import (
	"reflect"
	"testing"

	"github.com/weirstream/weir/stream/watermark"
	"github.com/weirstream/weir/taskmanager/sourcecore"
)

func TestSourceMessagesRoundTrip(t *testing.T) {
	for kind := sourcecore.Assignment; kind <= sourcecore.Resumed; kind++ {
		m := &sourcecore.Message{Kind: kind}
		switch kind {
		case sourcecore.Assignment:
			m.Splits = [][]byte{{1}, {2}}
		case sourcecore.Watermark, sourcecore.Idle, sourcecore.Resumed:
			*m = sourcecore.Message{Kind: kind, WatermarkOp: 1, Time: 2, HeldBy: watermark.HeldByNone, IdleSince: 3}
		}
		got := []*sourcecore.Message{messageOf(eventOf(m))}
		if a, ok := assignmentOf(0, m); ok {
			got = assignedMessages(a)
		}
		if len(got) != 1 || !reflect.DeepEqual(got[0], m) {
			t.Errorf("%+v has changed on its way", m)
		}
	}
	r := &sourcecore.Report{
		Requests: 1, Assignments: 2, CaughtUp: true, Phases: 3, PhaseResult: make([]byte, maxPhaseResult),
		Times: []watermark.Report{{Low: watermark.Min, High: watermark.Max, Idle: true}},
	}
	if got, err := reportOf(hintOf(r)); err != nil || !reflect.DeepEqual(got, r) {
		t.Errorf("the report has changed on its way: %v", err)
	}
}
