package file

import (
	"cmp"

	"github.com/weirstream/weir/connectors/internal/csvindex"
	"github.com/weirstream/weir/operator"
)

// A quoted value may contain newlines and text that looks like rows, so no reader can tell where a
// row begins in the middle of a CSV file. Instead the enumerator skips rows from the beginning of
// the file, as a reader does but without decoding them, and cuts off a range whenever a reader asks
// for one. Its state is the rest of the file, which begins at a row.
//
// So the text before a range is known to be well-formed, and to have no line that names the columns
// in another order. All else that a reader needs to know is at the beginning of the file.

const (
	// maxCSVRange limits the length of a range, so that barriers don't wait long for the enumerator.
	// Skipping it takes some 2 ms, and reading it 10 ms.
	maxCSVRange = 8 << 20 // bytes
	// maxCSVOverhang limits how far the enumerator reads beyond that for the end of a row.
	maxCSVOverhang = 1 << 20 // bytes
)

// lookahead is the search for the end of the next range. It begins when the previous range is cut
// off, because a reader asks for a range only when it has nothing left to read. It is not
// persisted.
type lookahead struct {
	rest fileRange
	end  chan int64 // gets the result of rangeEnd for rest; nil if there is no search
}

// cutRange cuts the first range off e.left[0], which is the rest of a file with
// sourceConfig.rangeEnd.
func (e *enumerator) cutRange() fileRange {
	rest := &e.left[0]
	piece := *rest
	piece.end = e.rangeEnd(*rest)
	if rest.next = piece.end; rest.next == rest.end {
		e.left = e.left[1:]
		return piece
	}
	ahead := lookahead{*rest, make(chan int64, 1)}
	e.done.Go(func() { ahead.end <- e.config.rangeEnd(e.config, e.c, ahead.rest) })
	e.ahead = ahead
	return piece
}

// rangeEnd returns the end of the first range of rest. It searches again if the file may have
// changed since the lookahead.
func (e *enumerator) rangeEnd(rest fileRange) int64 {
	if ahead := e.ahead; ahead.end != nil {
		e.ahead = lookahead{}
		end := <-ahead.end
		if now, err := statFile(rest.path); err == nil && ahead.rest == rest && now.foundFile == rest.listed() {
			return end
		}
	}
	return e.config.rangeEnd(e.config, e.c, rest)
}

// csvRangeEnd returns the end of the first range of rest, which is the end of a row. If the file
// can't be divided there, for whatever reason, it returns rest.end: one reader then reads all of
// rest, and reports its errors.
func csvRangeEnd[T any](config *sourceConfig, ctx *operator.SourceContext, rest fileRange) int64 {
	at := cmp.Or(config.divideAt, rest.next+min(config.splitSize, maxCSVRange))
	if at >= rest.end || ctx.Context.Err() != nil {
		return rest.end
	}
	r, c := &reading{c: ctx, ranges: []fileRange{rest}, warned: rest.path}, &csvRows[T]{config: config}
	defer r.closeFile()
	defer c.close()
	if r.openFile() != nil {
		return rest.end
	}
	r.length = min(r.length, at+maxCSVOverhang)
	if c.open(r) != nil || c.decoder == nil || c.decoded != nil {
		return rest.end
	}
	s := newCSVScanner(&c.table)
	for s != nil {
		c.bypass(s.skip(c.table.buffered(), at-c.place()), 0)
		if config.divideAt > 0 && c.place() == at {
			return at
		}
		// A range ends with a row that table.Read returns. After a line that Read skips, the reader
		// would continue into the next range.
		if _, err := c.table.Read(); err != nil || c.place() >= min(r.length, rest.end) {
			break
		}
		if c.place() >= at {
			return c.place()
		}
	}
	return rest.end
}

// skip returns the length of the rows at the beginning of text, up to one that begins at or after
// limit or is left to csvTable.Read. It does not count the values of rows without quotes.
func (s *csvScanner) skip(text []byte, limit int64) (at int) {
	for int64(at) < limit {
		at += csvindex.SkipLines(text[at:min(int64(len(text)), limit)], &s.plainFirst)
		rows := s.scan(text[at:], maxScanRows, limit-int64(at))
		if rows == 0 {
			break
		}
		at += s.index.Offset(rows)
	}
	return at
}
