package socket

import (
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// sends returns the address of a server that sends text to its first client.
func sends(t *testing.T, text string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		if conn, err := l.Accept(); err == nil {
			_, _ = conn.Write([]byte(text)) // the reader may have closed the connection
			conn.Close()
		}
	}()
	return l.Addr().String()
}

// readAll reads the addresses of a snapshot, and those that the enumerator adds. It calls see for each
// batch.
func readAll(t *testing.T, s *Source, memory int64, restored []string, see func(r *reader, lines []string)) error {
	c := &operator.SourceContext{Runtime: &operator.Runtime{Context: t.Context(), Log: slog.New(slog.DiscardHandler), Memory: memory}}
	var state [][]byte
	for _, a := range restored {
		state = append(state, []byte(a))
	}
	woken := make(chan struct{}, 1)
	notify := func() {
		select {
		case woken <- struct{}{}:
		default:
		}
	}
	e, _ := s.NewEnumerator(c)
	r, _ := s.NewReader(c)
	defer r.Close()
	_ = e.Start(state, notify) // these calls can't fail
	added, _, _ := e.Next(0, 1, 10)
	_ = r.Start(append(state, added...), notify)
	_ = r.NoMoreSplits()
	if given, _ := e.Snapshot(nil); len(given) != len(s.addresses) {
		t.Errorf("the enumerator remembers %q, so an address that comes back would not be read", given)
	}
	for b := (stream.Batch[string]{Values: make([]string, 0, stream.MaxBatch)}); ; b.Reset() {
		p, err := r.Poll(&b)
		if see(r.(*reader), b.Values); err != nil || p.Status == operator.PollEnd {
			return err
		}
		if p.Status == operator.PollWait {
			<-woken
		}
	}
}

// TestAddressesChange: a restored source reads the addresses of its program.
func TestAddressesChange(t *testing.T) {
	removed, kept, added := sends(t, "removed"), sends(t, "kept"), sends(t, "added")
	var got []string
	err := readAll(t, Lines([]string{kept, added}), 0, []string{removed, kept}, func(_ *reader, lines []string) { got = append(got, lines...) })
	if slices.Sort(got); err != nil || !slices.Equal(got, []string{"added", "kept"}) {
		t.Errorf("%q, %v", got, err)
	}
}

// TestLongLines: the limit follows the worker's memory, and long lines do not pile up.
func TestLongLines(t *testing.T) {
	const length, large = minLineLimit + 1000, 12
	text := strings.Repeat(strings.Repeat("x", 3*maxBytes)+"\n", large) + strings.Repeat("x", length)
	lines := 0
	see := func(r *reader, batch []string) {
		if lines += len(batch); len(batch) > 1 || len(r.In) > 1 {
			t.Errorf("a batch has %d lines, and %d more wait", len(batch), len(r.In))
		}
	}
	err := readAll(t, Lines([]string{sends(t, text)}), 0, nil, see)
	if !operator.IsFatal(err) || !strings.Contains(err.Error(), "line 13 of the connection: a line is longer than 16 MiB") {
		t.Errorf("error %v", err)
	}
	lines = 0
	if err := readAll(t, Lines([]string{sends(t, text)}), lineShare*length, nil, see); err != nil || lines != large+1 {
		t.Errorf("with more memory: %d lines, %v", lines, err)
	}
}

// TestDrill checks that a drill refuses the original's address, and keeps its own over a restart.
func TestDrill(t *testing.T) {
	original := sends(t, "a\n")
	own := sends(t, "b\n")
	for _, c := range []struct {
		stored, address string
		onCopy, refused bool
	}{{original, original, true, true}, {original, own, true, false}, {own, own, false, false}} {
		rt := &operator.Runtime{Context: t.Context(), Log: slog.New(slog.DiscardHandler), Drill: true, OnCopy: c.onCopy}
		r, _ := Lines([]string{c.address}).NewReader(&operator.SourceContext{Runtime: rt})
		err := r.Start([][]byte{[]byte(c.stored)}, func() {})
		if operator.IsFatal(err) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
		r.Close()
	}
}
