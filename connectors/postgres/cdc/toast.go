package cdc

import (
	"slices"

	"github.com/jackc/pgx/v5/pgtype"
)

// The log omits a value that is stored out of line (TOAST) if an update leaves it unchanged. This file
// finds the columns that can have such values. The translator detects an omitted value in any case.

const (
	unbounded    = 1 << 30 // the size of the largest value
	lengthBytes  = 4       // precede a value of variable size
	pointerBytes = 24      // remain in the row for a value that is out of line; smaller values never are
	headerBytes  = 32      // of a row, without its bitmap of NULLs
	columnBytes  = 8       // for the alignment of a value and its bit in that bitmap
)

// widthOf returns the most bytes of a value with this base type, attlen and atttypmod.
func widthOf(oid uint32, length, modifier int) int {
	const characterBytes = 4
	switch {
	case length > 0:
		return length
	case oid == pgtype.InetOID, oid == pgtype.CIDROID, oid == pgtype.Int4rangeOID, oid == pgtype.DaterangeOID:
		return pointerBytes
	case oid == pgtype.Int8rangeOID, oid == pgtype.TsrangeOID, oid == pgtype.TstzrangeOID:
		return pointerBytes + 1
	case modifier < 0:
	case oid == pgtype.VarcharOID, oid == pgtype.BPCharOID:
		return lengthBytes + characterBytes*(modifier-lengthBytes)
	case oid == pgtype.NumericOID:
		digits := (modifier - lengthBytes) >> 16
		return lengthBytes + 8 + digits/2
	case oid == pgtype.BitOID, oid == pgtype.VarbitOID:
		return 2*lengthBytes + modifier/8 + 1
	}
	return unbounded
}

// omissible returns the name of a column that the job reads and the log of l can omit, or "".
// The log always has the key.
func (t *table) omissible(l *leaf) string {
	for _, c := range t.read {
		isKey := slices.ContainsFunc(t.key, func(k column) bool { return k.name == c.name })
		if !isKey && l.toastAbove > 0 && c.storage != "p" && c.width > pointerBytes && t.widthAtTurnOf(c) > int64(l.toastAbove) {
			return c.name
		}
	}
	return ""
}

// widthAtTurnOf returns the most bytes that a row can have when the server considers moving the value
// of c out of line. It moves the largest value first, and those with the storage MAIN after all others.
func (t *table) widthAtTurnOf(c column) int64 {
	total := int64(headerBytes)
	for _, other := range t.all {
		width := other.width
		switch {
		case other.storage == "p":
		case (other.storage == "m") == (c.storage == "m"):
			width = min(width, c.width)
		case c.storage == "m":
			width = min(width, pointerBytes)
		}
		total += int64(columnBytes + width)
	}
	return total
}
