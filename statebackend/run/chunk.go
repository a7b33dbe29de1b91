package run

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/statebackend"
)

// A long value is stored in chunks (see format.go), so that it can be merged and read with little
// memory. Cursor yields chunks as they are stored. Iter joins them, and so does Merged unless
// Merged.Chunked says otherwise.

const (
	// MaxWhole is the size of the longest value that an SSTable has in one entry.
	MaxWhole = 256 << 10
	// chunkSize is the size of a chunk. Reading the beginning of a list takes one of each run.
	chunkSize = 64 << 10
)

// nextChunk is s.Next without joining chunks.
func nextChunk(s Source) (e Entry, ok bool) {
	if it, ok := s.(*Iter); ok {
		return it.nextChunk()
	}
	return s.Next()
}

// continued returns the next chunk of s, which must have rest more bytes of the value of key.
func continued(s Source, key []byte, rest int64) (Entry, error) {
	e, ok := nextChunk(s)
	switch {
	case !ok && s.Err() != nil:
		return e, s.Err()
	case !ok || !bytes.Equal(e.Key, key) || int64(len(e.Value))+e.Rest != rest:
		return e, fmt.Errorf("the last %d bytes of the value of key %x are missing: %w", rest, userdata.Of(key), ErrCorrupt)
	}
	return e, nil
}

// joinChunks returns the entry whose first chunk is e, in new memory.
func joinChunks(s Source, e Entry) (Entry, error) {
	whole := Entry{Key: bytes.Clone(e.Key), Value: append(roomFor(nil, int64(len(e.Value))+e.Rest), e.Value...), Kind: e.Kind}
	for e.Rest > 0 {
		var err error
		if e, err = continued(s, whole.Key, e.Rest); err != nil {
			return Entry{}, err
		}
		whole.Value = append(whole.Value, e.Value...)
	}
	return whole, nil
}

// roomFor grows b for a value whose size a file claims.
func roomFor(b []byte, size int64) []byte { return slices.Grow(b, int(min(size, 1<<30))) }

// addChunks writes a value of kind, or the next part of one, in chunks. rest bytes of it follow in
// later calls.
func (w *Writer) addChunks(kind Kind, key, value []byte, rest int64) error {
	t, ok := w.f.w.(*tableWriter)
	if !ok || len(value) == 0 {
		return w.bug("key %x: an empty chunk, or one for a plain file", key)
	}
	for chunk := range slices.Chunk(value, chunkSize) {
		common := w.common
		if w.rest > 0 {
			w.f.prop.Chunks++
			kind, common = KindSet, len(key)
		}
		value = value[len(chunk):]
		w.rest = int64(len(value)) + rest
		if err := t.addChunk(kind, key, chunk, common, w.rest); err != nil {
			return w.keep(err)
		}
		w.yield()
	}
	return nil
}

// assign sets a number whose type is in an internal package of Pebble.
func assign[T ~uint64](to *T, n uint64) { *to = T(n) }

// joinHeads prepares the parts of a long value for appendParts. It returns the beginning of the
// value: the envelope and the count of a list that has several parts. ok is false if their elements
// can't simply follow each other, because they have several schemas.
func (m *Merged) joinHeads(dst []byte) (head []byte, ok bool) {
	if len(m.parts) == 1 {
		return dst, true
	}
	var newest statebackend.Envelope
	var pieces []statebackend.ListPiece
	count := uint64(0)
	for i, s := range m.parts {
		e, payload, err := statebackend.DecodeEnvelope(m.heads[s].Value)
		if err != nil || e.Pieces || i > 0 && (e.Schema != newest.Schema || e.Kind != newest.Kind) {
			return dst, false // JoinLists reports an error
		}
		if pieces, err = statebackend.SplitList(pieces, e, payload); err != nil || pieces[i].Count > 1<<48 {
			return dst, false
		}
		newest, count = e, count+pieces[i].Count
	}
	for i, s := range m.parts {
		m.heads[s].Value = pieces[i].Elements
	}
	return statebackend.AppendList(dst, newest, []statebackend.ListPiece{{Schema: newest.Schema, Count: count}}), true
}

// appendParts appends the next bytes of the long value until dst has limit bytes or the value ends.
func (m *Merged) appendParts(dst []byte, limit int) []byte {
	for m.rest > 0 && len(dst) < limit && m.err == nil {
		s := m.parts[0]
		switch h := &m.heads[s]; {
		case len(h.Value) > 0:
			n := min(len(h.Value), limit-len(dst))
			dst, h.Value = append(dst, h.Value[:n]...), h.Value[n:]
			m.rest -= int64(n)
		case h.Rest > 0:
			*h, m.err = continued(m.sources[s], m.key, h.Rest)
		default:
			m.parts = m.parts[1:]
		}
	}
	return dst
}
