package sqltable

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/operator"
)

// paper is a database without a server. Its statements are only compared as texts.
type paper struct{}

func (paper) Connector() (driver.Connector, error)  { return nil, errors.New("there is none") }
func (paper) Quote(name string) string              { return "<" + name + ">" }
func (paper) Parameter(n int) string                { return fmt.Sprintf("$%d", n) }
func (paper) OnConflict(keys, rest []string) string { return fmt.Sprintf("OVER %v SET %v", keys, rest) }
func (paper) Text(n int) string                     { return fmt.Sprintf("TEXT(%d)", n) }
func (paper) Keys(string) (string, []any)           { return "", nil }
func (paper) Value(v any) any                       { return v }
func (paper) Check(context.Context, *sql.DB, string, []string) error {
	return nil
}

func (paper) Fault(err error) Fault {
	if errors.Is(err, errTooLong) {
		return Lasting
	}
	return Unclear
}

var errTooLong = errors.New("too long")

func TestColumns(t *testing.T) {
	type row struct {
		UserID   int64
		HTTPPort int
		Cents    int64  `sql:"amount"`
		Hidden   string `sql:"-"`
		note     string
		V2Name   *string
	}
	c, err := columnsOf(reflect.TypeFor[row]())
	if want := []string{"user_id", "http_port", "amount", "v2_name"}; err != nil || !slices.Equal(c.names, want) {
		t.Errorf("%q, %v, want %q", c.names, err, want)
	}
	r := row{UserID: 7, Cents: 9, note: "n"}
	if got := fmt.Sprint(c.values(nil, reflect.ValueOf(r))); got != "[7 0 9 <nil>]" {
		t.Errorf("values %s", got)
	}
	type other struct{ row }
	for want, of := range map[string]reflect.Type{
		"not int": reflect.TypeFor[int](), "no field": reflect.TypeFor[struct{}](),
		"named twice": reflect.TypeFor[struct {
			A int
			B int `sql:"a"`
		}](),
		"is embedded":  reflect.TypeFor[struct{ time.Time }](),
		"no field for": reflect.TypeFor[other](),
	} {
		if _, err := columnsOf(of); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", of, err, want)
		}
	}
}

// Of several rows with the same keys only the last is written. NULL differs from everything.
func TestChunk(t *testing.T) {
	s := newInsertion(paper{}, "<t>", []string{"a", "b", "c"}, []string{"c", "a"})
	if got, want := s.text(2), "INSERT INTO <t> (<a>, <b>, <c>) VALUES ($1, $2, $3), ($4, $5, $6) OVER [<c> <a>] SET [<b>]"; got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
	if got, want := s.nothing(), "INSERT INTO <t> (<a>, <b>, <c>) SELECT NULL, NULL, NULL LIMIT 0 OVER [<c> <a>] SET [<b>]"; got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
	c := chunk{insertion: s}
	for _, row := range [][]any{{1, "x", "k"}, {1, "y", nil}, {2, "z", "k"}, {1, "new", "k"}, {1, "y", nil}, {"1k", 0, ""}} {
		if err := c.add(append(c.next(), row...)); err != nil {
			t.Fatal(err)
		}
	}
	c.compact()
	if got, want := fmt.Sprint(c.values), "[1 y <nil> 2 z k 1 new k 1 y <nil> 1k 0 ]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if err := c.add([]any{1, 2, 3}); err == nil || !operator.IsFatal(err) {
		t.Errorf("a row that was not appended: %v", err)
	}
	c = chunk{insertion: s}
	for year, ok := range map[int]bool{0: false, 1: true, 9999: true, 10000: false} {
		at := time.Date(year, 6, 1, 0, 0, 0, 0, time.UTC)
		for _, v := range []any{at, &at} {
			if err := c.add(append(c.next(), v, 0, 0)); (err == nil) != ok || err != nil && !operator.IsFatal(err) {
				t.Errorf("year %d: %v", year, err)
			}
		}
	}
}

// Rows keep their order. A server that applies them one by one also gets the first row of each key.
func TestChunkOrder(t *testing.T) {
	for rowByRow, want := range map[bool]string{
		false: "[[a b] 3 [a b] 4 ann 5 Ann 6]",
		true:  "[Ann 0 ann 1 [a b] 3 [a b] 4 ann 5 Ann 6]",
	} {
		c := chunk{insertion: newInsertion(paper{}, "<t>", []string{"k", "v"}, []string{"k"})}
		c.rowByRow = rowByRow
		for i, key := range []any{"Ann", "ann", "Ann", []string{"a b"}, []string{"a", "b"}, "ann", "Ann"} {
			if err := c.add(append(c.next(), key, i)); err != nil {
				t.Fatal(err)
			}
		}
		c.compact()
		if got := fmt.Sprint(c.values); got != want {
			t.Errorf("row by row %v: %s, want %s", rowByRow, got, want)
		}
	}
}

// Passing faults are retried until the patience is used up; lasting ones are fatal.
func TestPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pool{database: paper{}, dialect: unknownDialect{}, patience: time.Minute}
		ctx, cancel := context.WithCancel(t.Context())
		tries := 0
		try := func(failures int, err error) error {
			tries = 0
			return p.retry(ctx, func() error {
				if tries++; tries > failures {
					return nil
				}
				return err
			})
		}
		if err := try(10, fmt.Errorf("hm: %w", driver.ErrBadConn)); err != nil || tries != 11 {
			t.Errorf("%v after %d", err, tries)
		}
		begun := time.Now()
		if err := try(1e9, driver.ErrBadConn); err == nil || operator.IsFatal(err) || time.Since(begun) > p.patience+lastPause {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
		if err := try(1, errTooLong); !operator.IsFatal(err) || tries != 1 {
			t.Errorf("%v after %d", err, tries)
		}
		if err := try(1, errors.New("two\n\tlines")); operator.IsFatal(err) || err.Error() != "two lines" || tries != 1 {
			t.Errorf("%v after %d", err, tries)
		}
		time.AfterFunc(time.Second, cancel)
		if err := try(1e9, driver.ErrBadConn); !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled: %v", err)
		}
	})
}

// deaf is a server that accepts connections and never responds.
type deaf struct{ driver.Connector }

func (deaf) Connect(ctx context.Context) (driver.Conn, error) {
	<-ctx.Done()
	return nil, errors.New("closed")
}

func TestPrompt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		_, err := timeoutConnector{deaf{}}.Connect(t.Context())
		if fault := (&pool{database: paper{}}).fault(err); fault != Passing || time.Since(begun) != connectWithin {
			t.Errorf("%v, fault %d, after %v", err, fault, time.Since(begun))
		}
		over, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := (timeoutConnector{deaf{}}).Connect(over); err == nil || err.Error() != "closed" {
			t.Errorf("cancelled: %v", err)
		}
	})
}

func TestSplitFormat(t *testing.T) {
	s := &scan{table: "t"}
	for text, want := range map[string]*split{ // NB: persisted
		"\x01\x00\x02id\x01\x05\x04\x02é":                     {[]string{"id"}, int64(-3), "é"},
		"\x01\x01":                                            nil,
		"\x02\x00\x01t\x02id\x00\x01\x05\x04\x02é":            {[]string{"id"}, int64(-3), "é"},
		"\x02\x00\x01t\x01a\x01\x01b\x00\x08\x01\x05\x07\x01": {[]string{"a", "b"}, nil, []any{int64(-3), true}},
		"\x02\x01\x01t":                                       nil,
	} {
		if got, err := s.decode([]byte(text), "in"); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
		if text[0] == 1 {
			continue
		}
		if got, err := s.encode(want); err != nil || string(got) != text {
			t.Errorf("%q, %v, want %q", got, err, text)
		}
		for table, same := range map[string]bool{"public.t": true, "at": false, "t.other": false} {
			if _, err := (&scan{table: table}).decode([]byte(text), "in"); operator.IsFatal(err) == same {
				t.Errorf("%q for table %s: %v", text, table, err)
			}
		}
	}
	if _, err := s.encode(&split{key: []string{"id"}, from: struct{}{}}); err == nil {
		t.Error("a struct was taken for a key")
	}
}

func FuzzSplit(f *testing.F) {
	of := &scan{table: "t"}
	for _, v := range []any{nil, int64(1) << 60, uint64(1) << 63, 1.5, "a", []byte{0}, time.Unix(-1, 5), true} {
		for _, s := range []*split{{[]string{"c"}, v, v}, {[]string{"c", "d"}, nil, []any{v, v}}} {
			b, err := of.encode(s)
			if err != nil {
				f.Fatal(err)
			}
			f.Add(b)
		}
	}
	f.Add([]byte{1, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := of.decode(b, "in")
		if err != nil || s == nil {
			return
		}
		first, err := of.encode(s)
		if err != nil {
			t.Fatal(err)
		}
		again, err := of.decode(first, "in")
		if err != nil {
			t.Fatalf("%+v: %v", s, err)
		}
		if second, err := of.encode(again); err != nil || string(second) != string(first) {
			t.Errorf("%+v becomes %+v, %v", s, again, err)
		}
	})
}

// TestFenceGolden checks the columns of the fence table, which outlives each program.
func TestFenceGolden(t *testing.T) {
	const want = `CREATE TABLE IF NOT EXISTS <weir_fence> (<job> TEXT(64) NOT NULL, <operator> TEXT(100) NOT NULL, <subtask> INT NOT NULL, <checkpoint> BIGINT NOT NULL, <epoch> BIGINT NOT NULL, PRIMARY KEY (<job>, <operator>, <subtask>))`
	f := &fence{pool: &pool{database: paper{}}, table: "weir_fence"}
	if got := f.definition(); got != want {
		t.Errorf("the definition has changed: %s", got)
	}
}
