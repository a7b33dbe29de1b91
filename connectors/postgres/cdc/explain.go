package cdc

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file turns changed facts into sentences. Facts have numbers, because those survive a rename.

// typeNames has the names of the server's types in SQL, by OID.
type typeNames map[uint32]string

// of also has a result for a type that was dropped, is composite, or is newer than n.
func (n typeNames) of(oid uint32) string { return cmp.Or(n[oid], "an unknown type") }

// columnFact is what a fact says about a column.
type columnFact struct {
	name, number string
	oid          uint32 // of its type
	collation    string // of a key column
}

var (
	columnInFact    = regexp.MustCompile(`^number (\d+), type (\d+)$`)
	keyColumnInFact = regexp.MustCompile(`(?s)(.+?) \(number (\d+), type (\d+), collation (\d+)\)(?:, |$)`)
)

// explain says how the fixed fact f has changed, which now has that value.
func (n typeNames) explain(f fact, value string) string {
	if f.subject == keySubject {
		return n.explainKey(keyColumnsIn(f.value), keyColumnsIn(value))
	}
	was, is := columnInFact.FindStringSubmatch(f.value), columnInFact.FindStringSubmatch(value)
	if f.subject != "column "+f.column || was == nil || is == nil {
		return fmt.Sprintf("%s changed from %q to %q", f.subject, f.value, value)
	}
	return n.explainColumn(f.subject, columnFact{number: was[1], oid: oidOf(was[2])}, columnFact{number: is[1], oid: oidOf(is[2])})
}

// explainColumn returns "" if the column has not changed in a way that matters.
func (n typeNames) explainColumn(subject string, was, is columnFact) string {
	switch {
	case was.number != is.number:
		return fmt.Sprintf("%s (%s) was replaced by another column of that name (%s)", subject, n.of(was.oid), n.of(is.oid))
	case widest(was.oid) != widest(is.oid):
		return fmt.Sprintf("the type of %s changed from %s to %s", subject, n.of(was.oid), n.of(is.oid))
	case was.collation != is.collation:
		return fmt.Sprintf("the collation of %s changed", subject)
	}
	return ""
}

func (n typeNames) explainKey(was, is []columnFact) string {
	if len(is) == 0 {
		return fmt.Sprintf("the primary key (%s) was dropped or made deferrable", namesOf(was))
	}
	if slices.EqualFunc(was, is, func(a, b columnFact) bool { return a.name == b.name }) {
		for i := range was {
			if change := n.explainColumn("key column "+was[i].name, was[i], is[i]); change != "" {
				return change
			}
		}
	}
	return fmt.Sprintf("the primary key changed from (%s) to (%s)", namesOf(was), namesOf(is))
}

// keyColumnsIn parses the value of the fact about the primary key.
func keyColumnsIn(value string) (columns []columnFact) {
	for _, match := range keyColumnInFact.FindAllStringSubmatch(value, -1) {
		columns = append(columns, columnFact{match[1], match[2], oidOf(match[3]), match[4]})
	}
	return columns
}

func namesOf(columns []columnFact) string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.name
	}
	return strings.Join(names, ", ")
}
