package demo

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// auditor verifies the files that the sink has published. Each record id must occur once, with the
// key keyOf(id), and the records of each key must be numbered 1, 2, 3, … without gaps or
// repetitions.
//
// It needs one bit of memory for each id and each number.
type auditor struct {
	dir     string
	read    map[string]bool // files already read
	ids     bitset
	numbers [keys]bitset
	newest  [keys]uint64 // highest number of each key

	out        uint64 // records read
	distinct   uint64 // distinct ids
	duplicated uint64 // repeated ids or numbers
	damaged    uint64 // records with a wrong checksum or key
	numbered   uint64 // distinct (key, number) pairs
}

func newAuditor(dir string) *auditor { return &auditor{dir: dir, read: map[string]bool{}} }

// pageBits is the number of bits in a page of a bitset.
const pageBits = 1 << 16

// bitset is a sparse set of numbers.
type bitset map[uint64]*[pageBits / 64]uint64

// add inserts n and reports whether it was absent.
func (b *bitset) add(n uint64) bool {
	if *b == nil {
		*b = bitset{}
	}
	p := (*b)[n/pageBits]
	if p == nil {
		p = new([pageBits / 64]uint64)
		(*b)[n/pageBits] = p
	}
	word, bit := n%pageBits/64, uint64(1)<<(n%64)
	was := p[word]&bit != 0
	p[word] |= bit
	return !was
}

// scan reads the files that were published since the last call. Published files never change, and
// the names of unfinished files begin with a dot.
func (a *auditor) scan() error {
	return filepath.WalkDir(a.dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil // renamed since the folder was listed, or not created yet
		case err != nil:
			return err
		case strings.HasPrefix(d.Name(), "."):
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		case d.IsDir() || a.read[path]:
			return nil
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		a.read[path] = true
		return a.check(path, b)
	})
}

// check adds the records of one published file to the counts.
func (a *auditor) check(path string, b []byte) error {
	if len(b)%recordSize != 0 {
		return fmt.Errorf("published file %s has %d bytes, not a multiple of the record size", path, len(b))
	}
	for ; len(b) > 0; b = b[recordSize:] {
		key, n, id, sum := binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:]), binary.LittleEndian.Uint64(b[16:]), binary.LittleEndian.Uint64(b[24:])
		a.out++
		if sum != mix(key^mix(n^mix(id))) || key != keyOf(id) {
			a.damaged++
			continue
		}
		fresh := a.ids.add(id)
		if fresh {
			a.distinct++
		}
		if a.numbers[key].add(n) {
			a.numbered++
		} else {
			fresh = false
		}
		if !fresh {
			a.duplicated++
		}
		a.newest[key] = max(a.newest[key], n)
	}
	return nil
}

// in estimates the number of input records from the output: it is the sum of the highest number of
// each key.
func (a *auditor) in() uint64 {
	var all uint64
	for _, n := range a.newest {
		all += n
	}
	return all
}

// gaps returns how many numbers are missing below the highest one of each key. Records of a key are published
// in order, so these records are lost.
func (a *auditor) gaps() uint64 { return a.in() - a.numbered }

// lost returns how many of n input records are missing in the output of the finished job.
func (a *auditor) lost(n uint64) uint64 { return max(n-min(n, a.distinct), a.gaps()) + a.damaged }
