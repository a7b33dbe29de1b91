package main

import (
	"fmt"
	"slices"
	"strings"
)

// Case is a compact description of a run: a seed, the size of the job and the faults.
type Case struct {
	Seed    uint64
	Records int // number of records in each source
	Regions int
	Faults  []Fault
}

// CaseOf returns the case that reproduces a seed, with all its faults.
func CaseOf(seed uint64) Case {
	w := newWorld(Options{Seed: seed})
	return Case{seed, w.records, w.regions, w.faults}
}

// String formats c as a file for testdata/cases.
func (c Case) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d\nrecords %d\nregions %d\n", c.Seed, c.Records, c.Regions)
	for _, f := range c.Faults {
		fmt.Fprintln(&b, f)
	}
	return b.String()
}

// ParseCase parses the output of Case.String. Lines that begin with # are comments.
func ParseCase(text string) (c Case, err error) {
	c.Regions = 1
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch word, rest, _ := strings.Cut(line, " "); word {
		case "", "#":
		case "seed":
			_, err = fmt.Sscan(rest, &c.Seed)
		case "records":
			_, err = fmt.Sscan(rest, &c.Records)
		case "regions":
			_, err = fmt.Sscan(rest, &c.Regions)
		default:
			var f Fault
			f, err = parseFault(line)
			c.Faults = append(c.Faults, f)
		}
		if err != nil {
			return c, fmt.Errorf("line %q of a case: %w", line, err)
		}
	}
	return c, nil
}

// attempts is the number of seeds with which a smaller case is tried. One is not enough, because
// removing a fault changes the rest of the run.
const attempts = 12

// Minimise searches for the smallest case that violates the same invariant as seed. It removes
// faults one at a time, and halves the number of records.
func Minimise(seed uint64, mutant Mutant) (Case, Result) {
	c := CaseOf(seed)
	r := Run(Options{Seed: seed, Mutant: mutant, Case: &c})
	smaller := func(try Case) bool {
		for i := range uint64(attempts) {
			try.Seed = c.Seed + i*1000003*8 // keep the low bits, which select unaligned checkpoints and phases
			if again := Run(Options{Seed: try.Seed, Mutant: mutant, Case: &try}); again.Violation != "" &&
				again.Invariant == r.Invariant {
				c, r = try, again
				return true
			}
		}
		return false
	}
	for changed := true; changed; {
		changed = false
		for i := len(c.Faults) - 1; i >= 0; i-- {
			try := c
			try.Faults = slices.Delete(slices.Clone(c.Faults), i, i+1)
			changed = smaller(try) || changed
		}
		for c.Records > 1 {
			try := c
			try.Records /= 2
			if !smaller(try) {
				break
			}
			changed = true
		}
	}
	return c, r
}
