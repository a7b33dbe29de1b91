package aggregate

import (
	"math"
	"slices"
)

// tally is what a sum needs beside its result. NB: persisted.
type tally struct {
	Values int64 // that are not NULL

	// Partials add up to the exact sum of the finite floats. They rise in magnitude, and their bits do
	// not overlap (Shewchuk, "Adaptive Precision Floating-Point Arithmetic", 1997). A single float would
	// keep the rounding errors of all removed rows.
	Partials []float64
	// Above and Below count the infinities. A NaN counts as both.
	Above, Below int64
}

// updateSum replaces a value in a sum. It returns false if the sum overflows.
func (a *Aggregator) updateSum(column int32, result field, old, now nullable) (ok bool) {
	total := result.get()
	if result.kind == integer {
		total.N, ok = replaceInteger(total.N, old.N, now.N)
		if !result.nullable {
			result.set(total)
			return ok
		}
	}
	t, _ := a.tallies.Get(column)
	t.add(result.kind, old, -1)
	t.add(result.kind, now, 1)
	if result.kind == float {
		total.value = ofFloat(t.rounded())
		ok = !slices.ContainsFunc(t.Partials, func(p float64) bool { return !finite(p) })
	}
	total.valid = t.Values > 0
	if total.valid {
		a.tallies.Set(column, t)
	} else {
		a.tallies.Delete(column)
	}
	result.set(total)
	return ok
}

// replaceInteger returns total - old + now, and whether that fits.
func replaceInteger(total, old, now int64) (int64, bool) {
	less := total - old
	next := less + now
	firstWraps := less < total != (old > 0)
	secondWraps := next > less != (now > 0)
	return next, firstWraps == secondWraps
}

func finite(f float64) bool { return math.Abs(f) <= math.MaxFloat64 }

// add adds v with the sign 1, or removes it with -1.
func (t *tally) add(kind string, v nullable, sign int64) {
	if !v.valid {
		return
	}
	t.Values += sign
	switch f := v.float(); {
	case kind != float:
	case finite(f):
		t.addFinite(f * float64(sign))
	case f > 0:
		t.Above += sign
	case f < 0:
		t.Below += sign
	default:
		t.Above += sign
		t.Below += sign
	}
}

func (t *tally) addFinite(f float64) {
	kept := t.Partials[:0]
	for _, p := range t.Partials {
		var lost float64
		f, lost = twoSum(f, p)
		if lost != 0 {
			kept = append(kept, lost)
		}
	}
	if f != 0 {
		kept = append(kept, f)
	}
	t.Partials = kept
}

// twoSum returns the rounded sum, and what the rounding has lost.
func twoSum(a, b float64) (total, lost float64) {
	total = a + b
	ofB := total - a
	ofA := total - ofB
	return total, (a - ofA) + (b - ofB)
}

// rounded returns the float that is nearest to the sum.
func (t *tally) rounded() float64 {
	switch {
	case t.Above > 0 && t.Below > 0:
		return math.NaN()
	case t.Above > 0:
		return math.Inf(1)
	case t.Below > 0:
		return math.Inf(-1)
	}
	var total, lost float64
	for _, p := range slices.Backward(t.Partials) {
		if lost == 0 {
			total, lost = twoSum(total, p)
			continue
		}
		// The rest matters only if the sum so far lies halfway between two floats.
		if neighbour, rest := twoSum(total, 2*lost); rest == 0 && p > 0 == (lost > 0) {
			return neighbour
		}
		break
	}
	return total
}
