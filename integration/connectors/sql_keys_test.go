//go:build servers

package connectors

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/operator"
)

// testKeyTypes checks that a scan reads each row once, whatever the type of the key column by which
// it is split into ranges, or else refuses that type.
func (s *server) testKeyTypes(t *testing.T) {
	at := time.Date(2026, 3, 28, 23, 59, 59, 123456000, time.UTC)
	text := func(i int) any {
		words := []string{"a", "B", "ä", "é", "_", " ", "😀", "ß", "ss ", "-", "'", `\`}
		return words[i%len(words)] + words[i/len(words)%len(words)] + fmt.Sprint(i)
	}
	types := map[string]func(i int) any{
		"VARCHAR(20)":      text,
		"CHAR(20)":         text,
		"DECIMAL(30,5)":    func(i int) any { return fmt.Sprintf("%d.%05d", int64(math.MaxInt64)-int64(i/3), i*7) },
		"DOUBLE PRECISION": func(i int) any { return float64(i-30) / 3 },
		"DATE":             func(i int) any { return at.AddDate(0, 0, i*17) },
	}
	moods := func(i int) any { return []string{"z", "b", "y", "a", "q"}[i%5] + fmt.Sprint(i/5) }
	var all string
	for i := range 60 {
		all += fmt.Sprintf(", '%s'", moods(i))
	}
	var refused []string
	if s.Name == "postgres" {
		s.exec(t, "CREATE TYPE mood AS ENUM("+all[2:]+")")
		types["MOOD"] = moods
		types["UUID"] = func(i int) any { return fmt.Sprintf("%08x-0000-4000-8000-%012x", uint32(i)*2654435761, i) }
		types["BYTEA"] = func(i int) any { return []byte{byte(i * 37), 0, byte(i)} }
		types["TIMESTAMPTZ"] = func(i int) any { return at.Add(time.Duration(i*i) * 1234567 * time.Microsecond) }
	} else {
		types["ENUM("+all[2:]+")"] = moods // compared as text, but sorted in the order of declaration
		types["BIT(40)"] = func(i int) any { return i * 1000 }
		refused = []string{"ENUM(" + all[2:] + ")", "BIT(40)"}
		types["BINARY(3)"] = func(i int) any { return []byte{byte(i * 37), 0, byte(i)} }
		types["BIGINT UNSIGNED"] = func(i int) any { return uint64(math.MaxUint64) - uint64(i*i) }
		types["DATETIME(6)"] = func(i int) any { return at.Add(time.Duration(i*i) * 1234567 * time.Microsecond) }
	}
	d := s.Database(servers.SQLLogin)
	scanBy := func(column, key string, value func(int) any) {
		s.create(t, "keyed", "k "+column+" NOT NULL, id BIGINT, name VARCHAR(9), note VARCHAR(9), PRIMARY KEY ("+key+")")
		var want []int64
		for i := range 60 {
			if _, err := s.db.ExecContext(t.Context(),
				fmt.Sprintf("INSERT INTO keyed (k, id, name) VALUES (%s, %d, '')", d.Parameter(1), i),
				value(i)); err != nil {
				t.Fatalf("%v into %s: %v", value(i), column, err)
			}
			want = append(want, int64(i))
		}
		sc := &scanner{t: t, source: sqltable.Scan[Row](d, "keyed", sqltable.SplitRows(4))}
		err := sc.read(1, func(int) {})
		if slices.Contains(refused, column) {
			if !operator.IsFatal(err) {
				t.Errorf("by %.10s: %v", column, err)
			}
			return
		}
		var got []int64
		for _, r := range sc.got {
			got = append(got, r.ID)
		}
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("by %s: rows %v, %v", column+" in "+key, got, err)
		}
	}
	for column, value := range types {
		scanBy(column, "k", value)
		scanBy(column, "k, id", func(i int) any { return value(i % 10) })
	}
}
