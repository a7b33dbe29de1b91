//go:build servers

package connectors

import (
	"database/sql"
	"database/sql/driver"
	"fmt"
	"math/big"
	"reflect"
	"testing"
	"time"

	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/integration/servers"
)

// matrixValues returns groups of values of one Go type. The texts are values whose syntax only the
// server checks.
func matrixValues() (typed [][]any, texts []any) {
	day := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	noon := day.Add(12*time.Hour + time.Millisecond)
	typed = [][]any{
		{true, false},
		{0, 1, 2026, 20261201},
		{uint64(1 << 63), uint64(1), uint64(20261201)},
		{1.0, 1.5, 20261201.0},
		{time.Duration(1), time.Duration(20261201), time.Second, 12*time.Hour + 3*time.Minute + 4*time.Second},
		{day, noon, time.Time{}},
		{&day, &noon, &time.Time{}},
		{sql.NullTime{Time: day, Valid: true}, sql.NullTime{Time: noon, Valid: true}, sql.NullTime{Valid: true}},
		{sql.NullBool{Bool: true, Valid: true}, sql.NullBool{Valid: true}},
		{sql.NullInt64{Int64: 1, Valid: true}, sql.NullInt64{Int64: 20261201, Valid: true}},
		{sql.NullFloat64{Float64: 1, Valid: true}, sql.NullFloat64{Float64: 20261201, Valid: true}},
		{[]int64{1}},
		{[]time.Time{noon}},
		{[16]byte{1}},
		{map[string]int{"a": 1}},
		{struct{ A int }{1}},
	}
	texts = []any{
		"12", "a", "{1}", "2026-12-01", []byte("0000000000000012"), []string{"12"}, big.NewInt(12),
		sql.NullString{String: "12", Valid: true},
		sql.Null[[]byte]{V: []byte("0000000000000012"), Valid: true}, sql.Null[time.Duration]{V: time.Second, Valid: true},
		nil, (*time.Time)(nil), sql.NullTime{}, []time.Time{}, []*time.Time{nil},
	}
	return typed, texts
}

// matrixColumns returns types of columns.
func (s *server) matrixColumns(t *testing.T) []string {
	all := []string{
		"SMALLINT", "INT", "BIGINT", "DECIMAL(30,4)", "REAL", "FLOAT(24)", "DOUBLE PRECISION", "BOOLEAN",
		"TEXT", "VARCHAR(60)", "DATE", "TIME", "TIMESTAMP(3) NULL", "JSON",
	}
	if s.Name != "postgres" {
		return append(all, "BIGINT UNSIGNED", "DATETIME(6)", "YEAR", "BLOB", "BIT(64)")
	}
	s.exec(t, "CREATE DOMAIN matrix_count AS BIGINT", "CREATE DOMAIN matrix_time AS TIMESTAMPTZ")
	return append(all, "TIMESTAMPTZ", "TIMETZ", "INTERVAL", "BYTEA", "JSONB", "UUID", "INET", "XML", "BIT(1)",
		"BIGINT[]", "TEXT[]", "TIMESTAMPTZ[]", "matrix_count", "matrix_time")
}

// leftToServer reports whether the sink does not know that a column refuses the type of v.
func (s *server) leftToServer(column string, v any) bool {
	plain, err := driver.DefaultParameterConverter.ConvertValue(v)
	_, isTime := plain.(time.Time)
	_, isBool := plain.(bool)
	_, isDuration := v.(time.Duration)
	switch s.Name + " " + column {
	case "postgres TIMETZ", "postgres matrix_count", "postgres matrix_time": // the driver does not know them
		return !isTime
	case "postgres XML": // the driver marshals each value
		return err != nil
	case "postgres TIME":
		return isDuration
	case "mariadb JSON": // it is a text with a constraint
		return isTime
	case "mysql JSON":
		return !isTime
	case "mysql DATE", "mysql DATETIME(6)", "mysql TIMESTAMP(3) NULL": // sql_mode decides about 0
		return isBool
	}
	return false
}

// inserts reports whether the driver and the server accept v for the column v of a table.
func (s *server) inserts(t *testing.T, table string, v any) bool {
	d := s.Database(servers.SQLLogin)
	if n, ok := v.(sql.Null[time.Duration]); ok { // as the sink sends it
		v = n.V
	}
	plain, err := driver.DefaultParameterConverter.ConvertValue(v)
	if at, ok := plain.(time.Time); ok && err == nil {
		v = at
	}
	tx, err := s.db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	_, refusal := tx.ExecContext(t.Context(), "INSERT INTO "+table+" (v) VALUES ("+d.Parameter(1)+")", d.Value(v))
	if err := tx.Rollback(); err != nil {
		t.Fatal(err)
	}
	return refusal == nil
}

// testTypeMatrix writes each Go type to each type of column, with the server as the oracle. The
// sink must accept all that the server accepts. If the server refuses a type, the sink must refuse
// it before a checkpoint has it.
func (s *server) testTypeMatrix(t *testing.T) {
	typed, texts := matrixValues()
	for i, column := range s.matrixColumns(t) {
		table := fmt.Sprint("matrix", i)
		s.create(t, table, "v "+column)
		var value any
		sink := sqltable.RowSink(s.Database(servers.SQLLogin), table, []string{"v"},
			func(dst []any, _ Row) []any { return append(dst, value) })
		a := must(startAttempt(t, sink, &memoryFiles{}, attemptID{table, 1, 0, 1}))
		// accepted reports whether the server and the sink accept any of the values.
		accepted := func(values []any) (byServer, bySink bool) {
			for _, value = range values {
				fits := s.inserts(t, table, value)
				err := a.w.Write(row(0))
				if fits && err != nil {
					t.Errorf("%s accepts %#v, but the sink does not: %v", column, value, err)
				}
				byServer = byServer || fits
				bySink = bySink || err == nil
			}
			return byServer, bySink
		}
		accepted(texts)
		var late []reflect.Type
		for _, values := range typed {
			if byServer, bySink := accepted(values); bySink && !byServer && !s.leftToServer(column, values[0]) {
				late = append(late, reflect.TypeOf(values[0]))
			}
		}
		if len(late) > 0 {
			t.Errorf("%s refuses %v, but the sink does not", column, late)
		}
	}
}
