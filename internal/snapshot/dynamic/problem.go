package dynamic

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Cause tells why a part of a value can't be encoded.
type Cause uint8

// Causes.
const (
	WrongType   Cause = iota // no value of its type would fit
	Undeclared               // the layout lacks the field
	Null                     // the layout has no pointer there
	WrongValue               // other values of its type may fit
	Undecodable              // it is a Raw
)

// Problem is the error for a part of a value.
type Problem struct {
	Path  string // of the field; "" for the whole value
	Cause Cause
	Err   error // its text includes the path
}

func (p Problem) Error() string { return p.Err.Error() }
func (p Problem) Unwrap() error { return p.Err }

// Problems is the error of Encoder.Append. It has the first problem of each cause for each field.
type Problems []Problem

func (all Problems) Error() string {
	texts := make([]string, len(all))
	for i, p := range all {
		texts[i] = p.Error()
	}
	return strings.Join(texts, "; ")
}

func (all Problems) Unwrap() (errs []error) {
	for _, p := range all {
		errs = append(errs, p)
	}
	return errs
}

// maxProblems limits the length of Problems, because the names of fields come from the input.
const maxProblems = 200

// Add adds the problems in err, except those whose field and cause it has already. Each of them is
// prefixed with context, unless that is "". An error of another type has the cause Undecodable.
func (all *Problems) Add(context string, err error) {
	found, ok := err.(Problems)
	if p, single := err.(Problem); single {
		found = Problems{p}
	} else if !ok && err != nil {
		found = Problems{{Cause: Undecodable, Err: err}}
	}
	for _, p := range found {
		if len(*all) == maxProblems || slices.ContainsFunc(*all, func(q Problem) bool { return q.Path == p.Path && q.Cause == p.Cause }) {
			continue
		}
		if context != "" {
			p.Err = fmt.Errorf("%s: %w", context, p.Err)
		}
		*all = append(*all, p)
	}
}

// OfType returns the first problem that follows from the types alone, or nil.
func (all Problems) OfType() error {
	if i := slices.IndexFunc(all, func(p Problem) bool { return p.Cause <= Undeclared }); i >= 0 {
		return all[i]
	}
	return nil
}

// problem returns an error about the value at n.
func (n *node) problem(cause Cause, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if n.path != "" {
		err = fmt.Errorf("field %s: %w", n.path, err)
	}
	return Problem{n.path, cause, err}
}

// errorf returns an error about the type of the value at n.
func (n *node) errorf(format string, args ...any) error { return n.problem(WrongType, format, args...) }

// undecodable returns the error for a Raw at n.
func (n *node) undecodable(v Raw) error {
	if all, ok := v.Reason.(Problems); ok {
		return all // of an earlier conversion, which has named the fields
	}
	return n.problem(Undecodable, "%w", v.Reason)
}

// Loss is a property of some values that their layout does not keep, although it accepts them.
type Loss struct {
	Path string // of the field; "" for the whole value
	What string // a predicate, such as "loses its time zone"
}

// Predicates of a Loss.
const (
	lostZone  = "loses its time zone, which a string keeps"
	lostOrder = "loses its order, which a slice keeps"
	lostScale = "loses the scale of its decimals, which a string keeps"
	lostClass = "loses the class of its values, which is not always the same"
	lostNull  = "is null in some keys, and becomes the zero value"
)

func (e *Encoder) lose(n *node, what string) { e.lost[Loss{n.path, what}] = true }

// Lost returns what the values so far have lost, sorted by path.
func (e *Encoder) Lost() []Loss {
	return slices.SortedFunc(maps.Keys(e.lost), func(a, b Loss) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.What, b.What))
	})
}
