package file

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// TestFollow: between any two states, following readers return the records that the old ones have
// returned, and after the switch both go on with the same.
func TestFollow(t *testing.T) {
	lines, csv, parquet := t.TempDir(), t.TempDir(), t.TempDir()
	text := strings.Join(numbered(60), "\n")
	for name, content := range writings(t, text) {
		write(t, filepath.Join(lines, name), content)
		write(t, filepath.Join(lines, name+".gz"), pack(t, Gzip, content))
	}
	for _, s := range []*SinkOf[sale]{CSVSink[sale](csv), ParquetSink[sale](parquet)} {
		w := oneWriter(t, s.In(func(v sale) string { return fmt.Sprint(v.ID % 3) }))
		for _, v := range sales(600) {
			if err := w.Write(v); err != nil {
				t.Fatal(err)
			}
		}
		finish(t, w)
	}
	for seed := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		follows(t, rnd, Lines(lines, SplitSize(50+rnd.Int64N(500))))
		follows(t, rnd, CSV[sale](csv))
		follows(t, rnd, Parquet[sale](parquet))
	}
}

func follows[T any](t *testing.T, rnd *rand.Rand, s *Source[T]) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const p = 2
	e, err := s.NewEnumerator(sourceContext(t, false))
	check(err)
	check(e.Start(nil, func() {}))
	open := func(splits [][][]byte) (all []operator.Reader[T]) {
		for i := range p {
			c := sourceContext(t, false)
			c.Subtask, c.Parallelism = i, p
			r, err := s.NewReader(c)
			check(err)
			check(r.Start(splits[i], func() {}))
			t.Cleanup(func() { check(r.Close()) })
			all = append(all, r)
		}
		return all
	}
	poll := func(r operator.Reader[T], into *[]string) (idle bool) {
		b := stream.Batch[T]{Values: make([]T, 0, 1+rnd.IntN(30))}
		polled, err := r.Poll(&b)
		check(err)
		for _, v := range b.Values {
			*into = append(*into, fmt.Sprint(v))
		}
		return polled.Status == operator.PollIdle
	}
	old := open(make([][][]byte, p))
	advance := func() (state operator.SourceState, read []string) {
		for i, r := range old {
			for range rnd.IntN(12) {
				if poll(r, &read) {
					splits, _, err := e.Next(i, p, 1)
					check(err)
					check(r.AddSplits(splits))
				}
			}
			splits, err := r.Snapshot(nil)
			check(err)
			state.Readers = append(state.Readers, splits)
		}
		state.Enumerator, err = e.Snapshot(nil)
		check(err)
		return state, read
	}
	from, _ := advance()
	next := open(from.Readers)
	for range 1 + rnd.IntN(10) {
		to, want := advance()
		var got []string
		for _, r := range next {
			f := r.(operator.Follower)
			for check(f.Follow(from, to)); !f.Reached(); {
				poll(r, &got)
			}
		}
		same(t, got, want)
		from = to
	}
	for i, r := range next {
		check(r.(operator.Follower).Switch())
		var got, want []string
		for !poll(r, &got) {
		}
		for !poll(old[i], &want) {
		}
		if !slices.Equal(got, want) {
			t.Fatalf("after the switch reader %d has %d records, the old one %d", i, len(got), len(want))
		}
	}
}

// TestFollowChanged: the upgrade fails if the states do not tell what the old job has read.
func TestFollowChanged(t *testing.T) {
	state := func(size int64, left ...fileRange) operator.SourceState {
		m := memory{files: map[string][]knownFile{"/a": {{size: size}}}}
		return operator.SourceState{Enumerator: [][]byte{m.encode(), encodeSplit(left)}}
	}
	for want, to := range map[string]operator.SourceState{
		"file /a was changed":  state(20),
		"gone back in file /a": state(10, fileRange{path: "/a", next: 5, end: 10, size: 10}),
	} {
		if _, err := readBetween(state(10), to, &sourceConfig{splitSize: splitSize}); !operator.IsFatal(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}
