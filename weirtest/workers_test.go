package weirtest

import (
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/codec"
)

// noted has a codec that loses its note.
type noted struct {
	ID   uint8
	Note string
}

type withoutNote struct{}

func (withoutNote) Append(dst []byte, v noted) []byte { return append(dst, v.ID) }
func (withoutNote) Decode(src []byte) (noted, error)  { return noted{ID: src[0]}, nil }

// lostNotes returns the number of records that have lost their note on the way to their key.
func lostNotes(t *testing.T, before func(*Job), opts ...Option) (lost int) {
	in := NewFeed[uint8](t)
	var notes []string
	j := Run(t, func(env *weir.Env) error {
		env.Use(codec.Custom("noted", 1, withoutNote{}))
		env.From("in", unstarted[uint8]()).Map("note", func(id uint8) noted { return noted{id, "kept"} }).
			KeyBy(func(v noted) uint8 { return v.ID }).
			Fold("last", "", func(_ string, v noted) string { return v.Note }, func(_ uint8, note string) string { return note }).
			To("out", unused[string]{})
		return nil
	}, append(opts, ReplaceSource("in", in), Capture("out", &notes))...)
	before(j)
	for id := range uint8(100) {
		in.Send(id)
	}
	in.End()
	j.Wait()
	if len(notes) != 100 {
		t.Fatalf("%d records of 100", len(notes))
	}
	for _, note := range notes {
		if note == "" {
			lost++
		}
	}
	return lost
}

func TestRunSendsRecordsBetweenWorkers(t *testing.T) {
	nothing := func(*Job) {}
	for range 5 { // the TaskManagers register in any order
		for name, opts := range map[string][]Option{"by default": nil, "with spare slots": {Slots(4)}, "on three TaskManagers": {TaskManagers(3), Slots(2)}} {
			if lostNotes(t, nothing, opts...) == 0 {
				t.Fatalf("%s no record has passed through its codec", name)
			}
		}
	}
	if lostNotes(t, func(j *Job) { j.AwaitCheckpoint(1); j.Rescale(3) }) == 0 {
		t.Error("after a rescale no record has passed through its codec")
	}
	for name, opt := range map[string]Option{"one TaskManager": TaskManagers(1), "a parallelism of 1": Setting("parallelism.default", "1")} {
		if lost := lostNotes(t, nothing, opt); lost != 0 {
			t.Errorf("with %s, %d records have passed through their codec", name, lost)
		}
	}
}
