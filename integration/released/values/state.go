package main

import (
	"time"

	"github.com/weirstream/weir"
)

// inState stores each sample in each kind of state, and prints it at the end of the input.
func inState(in *weir.Stream[sample]) *weir.Stream[string] {
	byTime := in.KeyBy(timeOf)
	folded := byTime.Fold("fold", sample{}, keep,
		func(at time.Time, s sample) string { return observation("fold", s.Name, at, s) }, weir.AtEnd)
	return folded.Union(byTime.ConnectBroadcast("keyed", in.Broadcast(), newKeyed), in.Process("operator", newLists))
}

// keep folds a sample into an accumulator that has no other.
func keep(_, s sample) sample { return s }

// keyed has keyed state and broadcast state, whose keys are times.
type keyed struct {
	value, expiring *weir.Value[sample]
	list            *weir.List[sample]
	byTime          *weir.Map[time.Time, sample]
	broadcast       *weir.BroadcastMap[time.Time, sample]

	// A type that is not in a struct may have an encoder of its own.
	at      *weir.Value[time.Time]
	pointer *weir.Value[*time.Time]
	bytes   *weir.Value[[]byte]
	numbers *weir.Value[[]int64]
	counts  *weir.Value[map[string]int64]
}

func newKeyed(s *weir.Setup) *keyed {
	const century = 100 * 365 * 24 * time.Hour
	return &keyed{
		value: s.Value[sample]("value"), expiring: s.Value[sample]("expiring", weir.TTL(century)),
		list: s.List[sample]("list"), byTime: s.Map[time.Time, sample]("map"),
		broadcast: s.BroadcastMap[time.Time, sample]("broadcast"),
		at:        s.Value[time.Time]("at"), pointer: s.Value[*time.Time]("pointer"), bytes: s.Value[[]byte]("bytes"),
		numbers: s.Value[[]int64]("numbers"), counts: s.Value[map[string]int64]("counts"),
	}
}

// OnBroadcast implements weir.BroadcastProcessor.
func (k *keyed) OnBroadcast(s sample, _ *weir.Collector[string]) error {
	k.broadcast.Set(s.At, s)
	return nil
}

// Process implements weir.BroadcastProcessor.
func (k *keyed) Process(c *weir.Ctx[time.Time], s sample, _ *weir.Collector[string]) error {
	k.value.Set(s)
	k.expiring.Set(s)
	k.list.Append(s)
	k.byTime.Set(s.At, s)
	k.at.Set(s.At)
	k.pointer.Set(s.Pointer)
	k.bytes.Set(s.Bytes)
	k.numbers.Set(s.Numbers)
	k.counts.Set(s.Counts)
	c.TimerAt(noon.Add(time.Hour))
	return nil
}

// OnTimer prints the states of a key.
func (k *keyed) OnTimer(c *weir.Ctx[time.Time], out *weir.Collector[string]) error {
	value, _ := k.value.Get()
	out.Emit(observation("value", value.Name, c.Key(), value))
	expiring, _ := k.expiring.Get()
	out.Emit(observation("expiring", expiring.Name, expiring))
	out.Emit(observation("bare", value.Name, found(k.at.Get()), found(k.pointer.Get()), found(k.bytes.Get()),
		found(k.numbers.Get()), found(k.counts.Get())))
	for s := range k.list.All() {
		out.Emit(observation("list", s.Name, s))
	}
	for at, s := range k.byTime.All() {
		out.Emit(observation("map", s.Name, at, s))
	}
	for at, s := range k.broadcast.All() {
		if at.Equal(c.Key()) {
			out.Emit(observation("broadcast", s.Name, at, s))
		}
	}
	return nil
}

// found returns a value that a state has, or else a word.
func found[V any](v V, ok bool) any {
	if !ok {
		return "missing"
	}
	return v
}

// lists has operator state.
type lists struct {
	split, union *weir.OperatorList[sample]
	first        bool
}

func newLists(s *weir.Setup) *lists {
	return &lists{s.SplitList[sample]("split"), s.UnionList[sample]("union"), s.Subtask() == 0}
}

// Process implements weir.StreamProcessor.
func (l *lists) Process(s sample, _ *weir.Collector[string]) error {
	l.split.Append(s)
	l.union.Append(s)
	return nil
}

// EndOfInput prints the lists. After a restore, each subtask has the whole union.
func (l *lists) EndOfInput(out *weir.Collector[string]) error {
	for _, s := range l.split.Get() {
		out.Emit(observation("split", s.Name, s))
	}
	if l.first {
		for _, s := range l.union.Get() {
			out.Emit(observation("union", s.Name, s))
		}
	}
	return nil
}
