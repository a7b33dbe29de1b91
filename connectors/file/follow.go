package file

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// In a blue/green upgrade the new job reads the difference between two states of the old one: what
// was unread in the first or was found since, and is not unread in the second. The states do not
// say which subtask has read a range, so each reader computes all of them and takes its part.

// CheckSwitch implements operator.Switchable.
func (s *Source[T]) CheckSwitch() error { return nil }

// CheckSwitch implements operator.Switchable.
func (s *SinkOf[T]) CheckSwitch() error {
	if s.config.interval > 0 {
		return errors.New("with file.RollInterval it holds results back beyond its last checkpoint")
	}
	return nil
}

// rangeReader is a reader that embeds reading.
type rangeReader[T any] interface {
	operator.Reader[T]
	base() *reading
}

func (r *reading) base() *reading { return r }

// follower makes a reader an operator.Follower. Before the switch it passes one range after the
// other to the reader.
type follower[T any] struct {
	onShares[T]
	config *sourceConfig
	r      *reading

	todo  []passage   // the first is being read; empty outside of an upgrade
	after []fileRange // of the subtask in the state to reach
	one   stream.Batch[T]
}

var _ operator.Follower = (*follower[string])(nil)

// passage is a range of which a reader of the old job has read, or has yet to read, the places from
// next to until.
type passage struct {
	fileRange
	until  int64 // end, but in an undivided file a place in its contents, or unknown
	reader int   // the subtask that has the range; -1: none
}

// unread is a decoded operator.SourceState.
type unread struct {
	ranges map[string][]passage // by path, in ascending order
	known  memory
}

func (u *unread) add(ranges []fileRange, reader int) {
	for _, r := range ranges {
		p := passage{r, r.end, reader}
		if r.whole {
			p.until = unknown
		}
		u.ranges[r.path] = append(u.ranges[r.path], p)
	}
}

func decodeUnread(s operator.SourceState) (*unread, error) {
	u := &unread{ranges: map[string][]passage{}, known: memory{files: map[string][]knownFile{}}}
	for i, state := range append([][][]byte{s.Enumerator}, s.Readers...) {
		for _, b := range state {
			var ranges []fileRange
			var err error
			if remembers(b) {
				err = u.known.decode(b)
			} else {
				ranges, err = decodeSplit(nil, b)
			}
			if err != nil {
				return nil, err
			}
			u.add(ranges, i-1)
		}
	}
	for _, all := range u.ranges {
		slices.SortFunc(all, func(a, b passage) int { return cmp.Compare(a.next, b.next) })
	}
	return u, nil
}

// addFound adds the files that Watch has found between u and later. If a known file has changed,
// the states do not tell what was read of it.
func (u *unread) addFound(later *unread, config *sourceConfig) error {
	same := func(a, b knownFile) bool { return a.size == b.size && a.mtime == b.mtime }
	for path, all := range later.known.files {
		before := u.known.files[path]
		fresh := slices.DeleteFunc(slices.Clone(all), func(k knownFile) bool {
			return slices.ContainsFunc(before, func(b knownFile) bool { return same(b, k) && (b.gone == 0 || k.gone != 0 || !isRemote(path)) })
		})
		switch {
		case len(fresh) == 0:
		case len(fresh) > 1 || slices.ContainsFunc(before, func(b knownFile) bool { return b.gone == 0 || same(b, fresh[0]) }):
			return changedMeanwhile(path)
		default:
			f := foundFile{path: path, size: fresh[0].size, mtime: fresh[0].mtime}
			u.add(cut(nil, f, config.splitSize, config.whole || compressionOf(path) != Plain), -1)
		}
	}
	return nil
}

func changedMeanwhile(path string) error {
	return changed("file %s was changed or replaced during the upgrade, so it is not known what the old job has read of it", path)
}

// without appends the parts of p that are in none of left, which is in ascending order. A part that
// ends where a reader goes on is given to that reader, which then keeps an undivided file open.
func (p passage) without(dst, left []passage) []passage {
	for _, l := range left {
		if l.until <= p.next || l.next >= p.until {
			continue
		}
		if l.next > p.next {
			part := p
			if part.until, part.reader = l.next, l.reader; !p.whole {
				part.end = l.next
			}
			dst = append(dst, part)
		}
		p.next, p.aligned = l.until, false
	}
	if p.next < p.until {
		dst = append(dst, p)
	}
	return dst
}

// readBetween returns what the old job has read between two states, ordered by path.
func readBetween(from, to operator.SourceState, config *sourceConfig) (read []passage, err error) {
	before, err := decodeUnread(from)
	if err != nil {
		return nil, err
	}
	after, err := decodeUnread(to)
	if err != nil {
		return nil, err
	}
	if err := before.addFound(after, config); err != nil {
		return nil, err
	}
	for path, left := range after.ranges {
		had := before.ranges[path]
		for _, l := range left {
			if slices.ContainsFunc(had, func(p passage) bool { return p.size != l.size || p.whole != l.whole }) {
				return nil, changedMeanwhile(path)
			}
			if len(l.without(nil, had)) > 0 {
				return nil, operator.Fatal(fmt.Errorf("it has gone back in file %s", path))
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(before.ranges)) {
		for _, p := range before.ranges[path] {
			read = p.without(read, after.ranges[path])
		}
	}
	return read, nil
}

// Follow implements operator.Follower.
func (f *follower[T]) Follow(from, to operator.SourceState) error {
	c := f.r.c
	read, err := readBetween(from, to, f.config)
	if err != nil {
		return err
	}
	for i, p := range read {
		if p.reader == c.Subtask || p.reader < 0 && i%c.Parallelism == c.Subtask {
			f.todo = append(f.todo, p)
		}
	}
	old := reading{}
	if err := old.AddSplits(to.Readers[c.Subtask]); err != nil {
		return err
	}
	f.after = old.ranges
	return f.beginPassage()
}

func (f *follower[T]) beginPassage() error {
	if len(f.todo) == 0 {
		return nil
	}
	return f.setRanges([]fileRange{f.todo[0].fileRange})
}

// setRanges replaces the reader's ranges. Its file stays open if it goes on at the same place.
func (f *follower[T]) setRanges(ranges []fileRange) (err error) {
	if len(f.r.ranges) > 0 && (len(ranges) == 0 || ranges[0] != f.r.ranges[0]) {
		err = f.Reader.Close()
	}
	f.r.ranges = ranges
	return err
}

// Poll implements operator.Reader.
func (f *follower[T]) Poll(b *stream.Batch[T]) (_ operator.Polled, err error) {
	if len(f.todo) == 0 {
		return f.onShares.Poll(b)
	}
	if p := f.todo[0]; p.whole && p.until != unknown {
		err = f.pollSingly(b)
	} else {
		_, err = f.onShares.Poll(b)
	}
	if err == nil && f.passed() {
		f.todo = f.todo[1:]
		err = f.beginPassage()
	}
	return operator.Polled{Status: operator.PollMore}, err
}

// passed reports whether the first passage has been read.
func (f *follower[T]) passed() bool {
	return len(f.r.ranges) == 0 || f.r.ranges[0].next >= f.todo[0].until
}

// pollSingly reads record by record, because readers can't be given an end in an undivided file.
func (f *follower[T]) pollSingly(b *stream.Batch[T]) error {
	for n := len(b.Values); n < cap(b.Values) && !f.passed(); n++ {
		f.one.Values = b.Values[n : n : n+1]
		if _, err := f.onShares.Poll(&f.one); err != nil || len(f.one.Values) == 0 {
			return err
		}
		b.Values = b.Values[:n+1]
	}
	return nil
}

// Reached implements operator.Follower.
func (f *follower[T]) Reached() bool { return len(f.todo) == 0 }

// Switch implements operator.Follower.
func (f *follower[T]) Switch() error { return f.setRanges(f.after) }
