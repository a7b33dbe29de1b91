package file

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/weirstream/weir/operator"
)

// badRow is an error about one row of a CSV file, after which the next row can be read. Other errors
// are about the file: skipping a line that reorders the columns, for example, would garble the rest.
type badRow struct{ error }

// Unwrap returns the cause.
func (e badRow) Unwrap() error { return e.error }

func isBadRow(err error) bool { return errors.As(err, new(badRow)) }

// readKept is csvTable.Read that also returns where the row begins and its text. The text is nil
// unless there is a row or a badRow error. It is valid until the next read.
func (c *csvRows[T]) readKept() (row []string, at operator.Position, raw []byte, err error) {
	t := &c.table
	t.ends.keep(t.buffered())
	if row, err = t.Read(); err != nil && !isBadRow(err) {
		return nil, at, nil, err
	}
	end, kept := t.InputOffset(), t.ends.kept[:len(t.ends.kept)-t.text.Buffered()]
	raw = bytes.TrimLeft(kept[len(kept)-int(end-t.begin):], "\r\n") // the library skips empty lines
	begin := c.begin + end - int64(len(raw))
	if c.decoded != nil {
		begin = c.decoded.place(begin)
	}
	return row, positionIn(&c.file.ranges[0], "byte", begin), withoutLineEnd(raw), err
}

func withoutLineEnd(row []byte) []byte {
	return bytes.TrimSuffix(bytes.TrimSuffix(row, []byte{'\n'}), []byte{'\r'})
}

// unmatchedQuote explains why a row is not offered for a skip.
const unmatchedQuote = "a stray quote may have joined several rows"

// lineBreaks counts the line ends within the text of a row. An unmatched quote joins all rows up to
// the next quote, so a row with line ends that can't be decoded is never offered for a skip.
func lineBreaks(raw []byte) int {
	return bytes.Count(raw, []byte("\n")) + bytes.Count(raw, []byte("\r")) - bytes.Count(raw, []byte("\r\n"))
}

// decodeFiltered is decode for a reader with a skip filter. It returns errNoRow for a skipped row.
func (c *csvRows[T]) decodeFiltered(v *T) error {
	row, at, raw, err := c.readKept()
	if raw == nil {
		return err
	}
	if c.file.c.Careful && c.first <= maxCounted {
		at.Line = c.line(true)
	}
	if lineBreaks(raw) > 0 { // the skip filter sees it only if it can be decoded
		if err == nil {
			c.table.again = row
			err = c.decode(v)
		}
		if err == nil && c.file.c.Screen.Skip(at, raw) {
			*v, err = *new(T), errNoRow
		}
		return err
	}
	switch {
	case !c.file.c.Screen.Skip(at, raw):
	case c.table.broken > 0: // rowEnds has counted a quote that began no value
		return errReopen
	default:
		return errNoRow
	}
	if err != nil {
		return err
	}
	c.table.again = row
	return c.decode(v)
}

// rowError returns the error for the row that follows byte at. A bad row is read once more for its
// text, which a reader without a skip filter does not keep.
func (c *csvRows[T]) rowError(at int64, err error) error {
	err = unreadable(err)
	line, where := c.line(operator.IsFatal(err)), ""
	if line > 0 {
		where = fmt.Sprint(", line ", line)
	}
	cause := err
	err = fmt.Errorf("the row at byte %d%s: %w", at, where, err)
	if !isBadRow(err) || !operator.IsFatal(err) {
		return err
	}
	file, again := *c.file, &csvRows[T]{config: c.config}
	defer again.close()
	file.ranges = []fileRange{file.ranges[0]}
	if file.ranges[0].next = at; again.open(&file) != nil || again.decoder == nil {
		return err
	}
	_, position, raw, _ := again.readKept()
	if position.Line = line; raw == nil {
		return err
	}
	if n := int64(lineBreaks(raw)); n > 0 {
		if where = fmt.Sprintf("%d lines", n+1); line > 0 {
			where = fmt.Sprintf("lines %d to %d", line, line+n)
		}
		return operator.Fatal(fmt.Errorf("the row at byte %d, %s: %.200v; %s", at, where, cause, unmatchedQuote))
	}
	return &operator.DecodeError{Position: position, Raw: bytes.Clone(raw), Err: err}
}

// line returns the number of the line of the last row or error, or 0 if it is not known. If reading
// began in the middle of the file, it is only known with count, which reads the text before.
func (c *csvRows[T]) line(count bool) int64 {
	line, ok := c.table.line()
	if ok && count && c.first > 0 && c.before == 0 {
		c.before = c.linesBefore()
	}
	if !ok || c.first > 0 && c.before <= 0 {
		return 0
	}
	return c.before + int64(c.lines+line)
}

// linesBefore returns the number of lines before the place where reading began, or -1.
func (c *csvRows[T]) linesBefore() (lines int64) {
	text := &csvRows[T]{config: c.config}
	defer text.close()
	_, err := text.from(c.file, 0)
	for err == nil && text.place() < c.first {
		var line []byte
		line, err = text.table.text.ReadSlice('\n')
		text.begin += int64(len(line))
		if err == nil {
			lines++
		}
		if err == nil || errors.Is(err, bufio.ErrBufferFull) {
			err = c.file.c.Context.Err()
		}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return -1
	}
	return lines
}
