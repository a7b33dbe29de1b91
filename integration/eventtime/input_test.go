package eventtime

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Input arrives in periods, each of which covers periodLength ms of event time.
const (
	periods      = 4
	periodLength = 400
	keys         = 4
)

type inputKind int

const (
	listedFiles inputKind = iota
	watchedFiles
	foundPartitions // an enumerator assigns them, and each period may add one
	fixedPartitions // there is no enumerator
	inputKinds
	// listedPartitions have an enumerator that ends. Only bursts use them, so that the seeds that
	// tests name keep their jobs.
	listedPartitions
)

// input is the data of one source.
type input struct {
	kind      inputKind
	bound     int64 // by which the records of a split are out of order
	periods   [periods][]rec
	delivered int // number of periods

	dir       string
	format    int
	splitSize int64 // 0: files are not divided
	topic     topic
}

// newInput makes random input. With disorder, some records are older than the bound allows.
func newInput(t *testing.T, r *rand.Rand, kind inputKind, disorder bool) *input {
	in := &input{kind: kind, bound: oneOf[int64](r, 0, 0, 10, 50), dir: t.TempDir(), format: r.IntN(formats)}
	if kind <= watchedFiles && r.IntN(4) == 0 {
		in.splitSize = 200
	}
	splits, first, seq := 1+r.IntN(5), 0, 0
	byPeriod, step := kind == watchedFiles || kind == listedFiles && r.IntN(2) == 0, oneOf[int64](r, 1, 10)
	in.topic.partitions = make([][]rec, splits)
	for p := range in.periods {
		for at := int64(p+1) * periodLength; at < int64(p+2)*periodLength; at += step * r.Int64N(40/step) {
			seq++
			v := rec{r.IntN(keys), at - step*r.Int64N(in.bound/step+1), r.Uint32(), first + r.IntN(splits), seq}
			if disorder && r.IntN(8) == 0 {
				v.At = r.Int64N(v.At)
			}
			in.periods[p] = append(in.periods[p], v)
		}
		if byPeriod {
			first, splits = first+splits, 1+r.IntN(4)
		} else if kind == foundPartitions {
			splits += r.IntN(2)
		}
	}
	if kind == listedFiles {
		in.write(t, in.all())
		in.delivered = periods
	}
	return in
}

func (in *input) all() []rec { return slices.Concat(in.periods[:]...) }

// deliver makes the next period available.
func (in *input) deliver(t *testing.T) {
	if in.delivered == periods {
		return
	}
	if in.delivered++; in.kind == watchedFiles {
		in.write(t, in.periods[in.delivered-1])
	} else {
		in.topic.add(in.periods[in.delivered-1]...)
	}
}

// The ways in which a job reads files.
const (
	asRecords = iota
	asCSV
	byMap
	byProcess
	byStatefulProcess // the files can't be probed
	formats
)

// write adds a file for each split of the records, atomically. Names tell nothing about times.
func (in *input) write(t *testing.T, records []rec) {
	files := map[int][]byte{}
	for _, v := range records {
		line, _ := json.Marshal(v)
		if in.format == asCSV {
			if line = fmt.Appendf(nil, "%d,%d,%d,%d,%d", v.Key, v.At, v.ID, v.Split, v.Seq); files[v.Split] == nil {
				files[v.Split] = []byte("Key,At,ID,Split,Seq\n")
			}
		}
		files[v.Split] = append(append(files[v.Split], line...), '\n')
	}
	dir := t.TempDir()
	for split, text := range files {
		check(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(uint32(split)*2654435761)), text, 0o600))
	}
	check(t, os.Rename(dir, filepath.Join(in.dir, filepath.Base(dir))))
}

func parse(line string) (v rec) {
	if err := json.Unmarshal([]byte(line), &v); err != nil {
		panic(err)
	}
	return v
}

type parser struct{}

func (parser) Process(line string, out *weir.Collector[rec]) error { out.Emit(parse(line)); return nil }

// read declares the source, with event time.
func (in *input) read(env *weir.Env, uid string, opts ...weir.Option) *weir.Stream[rec] {
	var with []file.Option
	if in.kind == watchedFiles {
		with = append(with, file.Watch(700*time.Millisecond))
	}
	if in.splitSize > 0 {
		with = append(with, file.SplitSize(in.splitSize))
	}
	var s *weir.Stream[rec]
	switch {
	case in.kind >= foundPartitions:
		s = env.From(uid, weir.Source[rec](topicSource{&in.topic, in.kind != fixedPartitions, in.kind == listedPartitions}))
	case in.format == asRecords:
		s = env.From(uid, file.Records(format.JSON[rec](), in.dir, with...))
	case in.format == asCSV:
		s = env.From(uid, file.CSV[rec](in.dir, with...))
	case in.format == byMap:
		s = env.From(uid, file.Lines(in.dir, with...)).Map(uid+"-parse", parse)
	default:
		s = env.From(uid, file.Lines(in.dir, with...)).Process(uid+"-parse", func(s *weir.Setup) parser {
			if in.format == byStatefulProcess {
				s.SplitList[int]("unused")
			}
			return parser{}
		})
	}
	return s.EventTime(func(v rec) time.Time { return time.UnixMilli(v.At) }, millis(in.bound), opts...)
}

// topic is a partitioned log in memory.
type topic struct {
	mu         sync.Mutex
	partitions [][]rec
	notify     []func()
	closed     atomic.Bool // no record follows; only fixed partitions end then
}

func (o *topic) close() {
	o.closed.Store(true)
	o.add()
}

func (o *topic) add(records ...rec) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, v := range records {
		for v.Split >= len(o.partitions) {
			o.partitions = append(o.partitions, nil)
		}
		o.partitions[v.Split] = append(o.partitions[v.Split], v)
	}
	for _, notify := range o.notify {
		notify()
	}
}

func (o *topic) watch(notify func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.notify = append(o.notify, notify)
}

func (o *topic) view() [][]rec {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.partitions)
}

type topicSource struct {
	*topic
	enumerated bool
	listed     bool // the enumerator ends when it has assigned the partitions
}

func (s topicSource) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) {
	if !s.enumerated {
		return nil, nil
	}
	return &topicEnumerator{topic: s.topic, ends: s.listed}, nil
}

func (s topicSource) NewReader(c *operator.SourceContext) (operator.Reader[rec], error) {
	r := &topicReader{topicSource: s, c: c}
	for p := c.Subtask; !s.enumerated && !c.Restored && p < len(s.view()); p += c.Parallelism {
		r.splits = append(r.splits, []byte{byte(p), 0, 0})
	}
	return r, nil
}

// topicEnumerator gives the next partition to whichever reader asks.
type topicEnumerator struct {
	*topic
	next byte
	ends bool
}

func (e *topicEnumerator) Start(state [][]byte, notify func()) error {
	if e.watch(notify); len(state) > 0 {
		e.next = state[0][0]
	}
	return nil
}

func (e *topicEnumerator) Next(_, _, _ int) ([][]byte, bool, error) {
	if !e.Unassigned() {
		return nil, e.ends, nil
	}
	e.next++
	return [][]byte{{e.next - 1, 0, 0}}, false, nil
}

func (e *topicEnumerator) Unassigned() bool                    { return int(e.next) < len(e.view()) }
func (e *topicEnumerator) Snapshot([][]byte) ([][]byte, error) { return [][]byte{{e.next}}, nil }
func (e *topicEnumerator) Close() error                        { return nil }

// topicReader reads a few records at a time, and prefers its first partitions.
type topicReader struct {
	topicSource
	c      *operator.SourceContext
	splits [][]byte // partition and offset
	noMore bool     // the enumerator has ended
}

func offsetOf(split []byte) int { return int(binary.BigEndian.Uint16(split[1:])) }

func (r *topicReader) Start(splits [][]byte, notify func()) error {
	r.watch(notify)
	return r.AddSplits(splits)
}

func (r *topicReader) AddSplits(splits [][]byte) error {
	r.splits = append(r.splits, splits...)
	return nil
}

func (r *topicReader) Poll(b *stream.Batch[rec]) (operator.Polled, error) {
	closed := r.closed.Load()
	for i, s := range r.splits {
		if rest := r.view()[s[0]][offsetOf(s):]; len(rest) > 0 {
			b.Values = append(b.Values, rest[:min(len(rest), cap(b.Values), 3)]...)
			r.splits[i] = binary.BigEndian.AppendUint16(s[:1:1], uint16(offsetOf(s)+len(b.Values)))
			return operator.Polled{Status: operator.PollMore, Split: int32(i)}, nil
		}
	}
	if r.noMore && len(r.splits) > 0 {
		return operator.Polled{Status: operator.PollWait}, nil
	}
	if !r.enumerated && (closed || len(r.splits) == 0) {
		r.splits = nil
		return operator.Polled{Status: operator.PollEnd}, nil
	}
	return operator.Polled{Status: operator.PollIdle}, nil
}

func (r *topicReader) ActiveSplits(dst []operator.ActiveSplit) []operator.ActiveSplit {
	for i, s := range r.splits {
		a := operator.ActiveSplit{ID: int32(i)}
		if offsetOf(s) == len(r.view()[s[0]]) {
			a.Waiting, a.EmptyAt = true, r.c.Turn
		}
		dst = append(dst, a)
	}
	return dst
}

func (r *topicReader) Snapshot([][]byte) ([][]byte, error) { return slices.Clone(r.splits), nil }
func (r *topicReader) NoMoreSplits() error                 { r.noMore = true; return nil }
func (r *topicReader) Position() string                    { return "" }
func (r *topicReader) Close() error                        { return nil }
