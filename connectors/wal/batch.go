package wal

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
)

// Layout of a file of a batch:
//
//	byte       format, 1
//	uvarint    length of the schema of its records, then the schema (package codec)
//	…          the records, up to the end of the file
//
// NB: persisted; a new layout takes a new format number.
const fileFormat = 1

// errFile means that a file was not written by this package, or is damaged.
var errFile = errors.New("damaged file of a batch")

// beginFile appends the beginning of a file.
func beginFile(dst []byte, schema codec.Schema) []byte {
	dst = append(dst, fileFormat)
	dst = binary.AppendUvarint(dst, uint64(len(schema)))
	return append(dst, schema...)
}

// eachRecord calls f for each record of a file until f returns false. Records of an older program
// are converted. If that drops fields, lose is called with their names first, and may refuse.
func eachRecord[T any](file []byte, c codec.Codec[T], lose func(fields []string) error, f func(v T) bool) (more bool, err error) {
	rest, move, err := openFile(file, c.Schema(), c.From, lose)
	if err != nil {
		return false, err
	}
	var moved []byte
	for len(rest) > 0 {
		var v T
		var took int
		if move == nil {
			v, took, err = c.Decode(rest)
		} else if moved, took, err = move(moved[:0], rest); err == nil {
			v, _, err = c.Decode(moved)
		}
		if err == nil && took == 0 {
			err = errors.New("a record without bytes")
		}
		if err != nil {
			return false, fmt.Errorf("%w: %w", errFile, err)
		}
		if !f(v) {
			return false, nil
		}
		rest = rest[took:]
	}
	return true, nil
}

// openFile returns the records of a file, and their conversion to schema if they need one.
func openFile(
	file []byte, schema codec.Schema, from func(codec.Schema) (codec.Mover, error), lose func(fields []string) error,
) ([]byte, codec.Mover, error) {
	if len(file) == 0 || file[0] != fileFormat {
		return nil, nil, fmt.Errorf("%w: it has %d bytes of an unknown format, this program reads format %d", errFile, len(file), fileFormat)
	}
	n, w := binary.Uvarint(file[1:])
	if w <= 0 || n > uint64(len(file)-1-w) {
		return nil, nil, fmt.Errorf("%w: its schema is cut off", errFile)
	}
	rest := file[1+w:]
	move, err := from(codec.Schema(rest[:n]))
	if err != nil {
		return nil, nil, operator.Fatal(fmt.Errorf("the results of a batch can't be read by this program: %w; they stay in the snapshot. "+
			"Let the previous program write them before you change their type, or convert them with codec.Up", err))
	}
	if move != nil {
		if fields := codec.Dropped(rest[:n], schema); len(fields) > 0 {
			if err := lose(fields); err != nil {
				return nil, nil, err
			}
		}
	}
	return rest[n:], move, nil
}
