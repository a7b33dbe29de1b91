//go:build servers

package connectors

import (
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/operator"
)

// writeOne writes a record as the only checkpoint of a job.
func writeOne[T any](t *testing.T, sink operator.Sink[T], job string, v T) error {
	t.Helper()
	plan := operator.PlanSetup("out", operator.KeyInfo{})
	if _, err := sink.NewWriter(plan); err != nil {
		return err
	}
	rt := plan.Runtime()
	rt.Context, rt.JobID, rt.Incarnation = t.Context(), job, 1
	w, err := sink.NewWriter(operator.NewSetup(operator.SetupOptions{UID: "out", Declared: plan.Declared(), OwnedStore: &memoryFiles{}, Runtime: rt}))
	if err != nil {
		return err
	}
	defer w.(operator.Closer).Close()
	for _, step := range []func() error{
		w.(operator.Opener).Open, func() error { return w.Write(v) },
		func() error { return w.(operator.Preparer).Prepare(1) }, func() error { return w.(operator.Committer).Commit(1) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// testDates checks which date a time has in a DATE column, and that other columns get the instant.
func (s *server) testDates(t *testing.T) {
	berlin, _ := time.LoadLocation("Europe/Berlin")
	beirut, _ := time.LoadLocation("Asia/Beirut")
	midnight := time.Date(2026, 3, 10, 0, 0, 0, 0, berlin)
	type daily struct {
		Day   time.Time
		Maybe *time.Time
		Other sql.NullTime
		At    time.Time
	}
	d := s.Database(servers.SQLLogin)
	const columns = "day DATE, maybe DATE, other DATE, at TIMESTAMP NULL"
	for i, x := range []struct {
		at   time.Time
		zone *time.Location
		want string
	}{
		{midnight.Add(time.Minute), nil, "2026-03-10"},
		{midnight.UTC(), nil, "2026-03-09"},
		{midnight.UTC(), berlin, "2026-03-10"},
		{midnight, time.FixedZone("west", -5*60*60), "2026-03-09"},
		{midnight.Add(time.Minute).UTC(), berlin, "2026-03-10"},
		{time.Date(2026, 3, 29, 1, 0, 0, 0, beirut), nil, "2026-03-29"}, // this day has no 0:00
		{midnight, nil, "2026-03-10"},
	} {
		s.create(t, "daily", columns)
		shared := x.at
		err := writeOne(t, sqltable.Sink[daily](d, "daily", sqltable.Zone(x.zone)), fmt.Sprint("daily", i),
			daily{x.at, &shared, sql.NullTime{Time: x.at, Valid: true}, x.at})
		want := []string{strings.Repeat(x.want+" ", 3) + x.at.UTC().Format(time.DateTime)}
		if got := s.read(t, "SELECT CONCAT(day, ' ', maybe, ' ', other, ' ', at) FROM daily"); err != nil || !slices.Equal(got, want) || !shared.Equal(x.at) {
			t.Errorf("%v in %v: %q, %v, want %q", x.at, x.zone, got, err, want)
		}
	}
	for _, column := range []string{"day", "at"} {
		if _, found, err := sqltable.Lookup[time.Time, daily](d, "daily", column).Get(t.Context(), midnight); !found {
			t.Errorf("a local midnight finds nothing in column %s: %v", column, err)
		}
	}

	plain := func(dst []any, at time.Time) []any { return append(dst, at) }
	local := func(dst []any, at time.Time) []any { return append(dst, at.In(berlin)) }
	s.create(t, "daily", columns)
	err := errors.Join(writeOne(t, sqltable.RowSink(d, "daily", []string{"day"}, plain), "plain", midnight),
		writeOne(t, sqltable.RowSink(d, "daily", []string{"day"}, plain, sqltable.Zone(berlin)), "zoned", midnight),
		writeOne(t, sqltable.RowSink(d, "daily", []string{"day"}, local), "local", midnight))
	if got := s.read(t, "SELECT CONCAT(day, '') FROM daily"); err != nil || !slices.Equal(got, []string{"2026-03-10", "2026-03-10", "2026-03-10"}) {
		t.Errorf("RowSink: %q, %v", got, err)
	}
}

// testImpossibleKeys checks that a key that its column can't hold finds nothing.
func (s *server) testImpossibleKeys(t *testing.T) {
	keys := map[string][]any{
		"INT":        {int64(1) << 40, uint64(1) << 63, "ten", 1.5},
		"VARCHAR(3)": {"a\x00", "\xff", "too long"},
		"DATE":       {"soon", "2026-02-30", time.UnixMilli(1 << 62)},
	}
	d := s.Database(servers.SQLLogin)
	if s.Name == "postgres" {
		keys["UUID"] = []any{"", "12"}
		s.exec(t, "CREATE VIEW divided AS SELECT n AS k, 1 / (n - 1) AS v FROM generate_series(1, 2) n")
		_, _, err := sqltable.Lookup[int, struct{ V int }](d, "divided", "k").Get(t.Context(), 1)
		sqlErrorHas(t, err, "division by zero")
	} else {
		keys["VARCHAR(3) CHARACTER SET latin1"] = []any{"😀"}
	}
	for column, all := range keys {
		s.create(t, "impossible", "k "+column+" PRIMARY KEY, v INT")
		l := sqltable.Lookup[any, struct{ V int }](d, "impossible", "k")
		for _, key := range all {
			if _, found, err := l.Get(t.Context(), key); found || err != nil {
				t.Errorf("%s: key %#v: %v, %v", column, key, found, err)
			}
		}
	}
}

// testPlannedTypes checks that a field without a column type is refused when the job is planned.
func (s *server) testPlannedTypes(t *testing.T) {
	d := s.Database(servers.SQLLogin)
	_, err := sqltable.Scan[struct{ Z complex128 }](d, "x").NewEnumerator(&operator.SourceContext{})
	sqlErrorHas(t, err, "field Z", "sql.Scanner")
	_, err = sqltable.Sink[struct{ Tags []string }](d, "x").NewWriter(operator.PlanSetup("out", operator.KeyInfo{}))
	if s.Name != "postgres" {
		sqlErrorHas(t, err, "field Tags", "driver.Valuer")
	} else if err != nil {
		t.Error(err)
	}
}

// mixed has a field of each type that testRandomRows tries. The tag pg is the type of its column.
type mixed struct {
	ID    int64                   `pg:"BIGINT"`
	Yes   bool                    `pg:"BOOLEAN"`
	Small int16                   `pg:"SMALLINT"`
	Count uint32                  `pg:"BIGINT"`
	Maybe *int32                  `pg:"INT"`
	Real  float32                 `pg:"REAL"`
	Wide  float64                 `pg:"DOUBLE PRECISION"`
	Text  string                  `pg:"TEXT"`
	Note  *string                 `pg:"VARCHAR(99)"`
	Null  sql.Null[string]        `pg:"TEXT"`
	Data  []byte                  `pg:"BYTEA"`
	At    time.Time               `pg:"TIMESTAMPTZ"`
	Naive *time.Time              `pg:"TIMESTAMP"`
	Took  time.Duration           `pg:"INTERVAL"`
	Wait  *time.Duration          `pg:"INTERVAL"`
	Pause sql.Null[time.Duration] `pg:"INTERVAL"`
	Tags  []string                `pg:"TEXT[]"`
	More  *[]int64                `pg:"BIGINT[]"`
	Blobs [][]byte                `pg:"BYTEA[]"`
	Times []time.Time             `pg:"TIMESTAMPTZ[]"`
	Holes []*string               `pg:"TEXT[]"`
	Attrs map[string]int16        `pg:"JSONB"`
}

// randomValue sets v to a random value, and returns it as an expression of PostgreSQL.
func randomValue(r *rand.Rand, v reflect.Value) string {
	switch p := v.Addr().Interface().(type) {
	case *time.Time:
		*p = time.UnixMicro(r.Int64N(1<<56) - 1<<55).In(time.FixedZone("", 3600*(r.IntN(24)-12)))
		return p.UTC().Format("'2006-01-02 15:04:05.000000Z'")
	case *time.Duration:
		*p = time.Duration(r.Int64N(1<<48)-1<<47) * time.Microsecond
		return fmt.Sprintf("'%d days %d microseconds'", *p/(24*time.Hour), (*p % (24 * time.Hour)).Microseconds())
	case *[]byte:
		*p = []byte{}
		for range r.IntN(3) {
			*p = append(*p, byte(r.IntN(3)*127))
		}
		return fmt.Sprintf(`'\x%x'`, *p)
	case *string:
		for range r.IntN(4) {
			*p += []string{"a", "NULL", `\`, `"`, "'", "{", ",", " ", "é", "😀", "\n"}[r.IntN(11)]
		}
		return "'" + strings.ReplaceAll(*p, "'", "''") + "'"
	case *map[string]int16:
		if *p = map[string]int16{}; r.IntN(2) == 0 {
			return "'{}'"
		}
		(*p)["k"] = int16(r.Int())
		return fmt.Sprintf(`'{"k": %d}'`, (*p)["k"])
	}
	switch k := v.Kind(); {
	case (k == reflect.Pointer || k == reflect.Struct) && r.IntN(3) == 0:
		return "NULL"
	case k == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return randomValue(r, v.Elem())
	case k == reflect.Struct: // sql.Null
		v.Field(1).SetBool(true)
		return randomValue(r, v.Field(0))
	case k == reflect.Slice:
		all := make([]string, r.IntN(3))
		v.Set(reflect.MakeSlice(v.Type(), len(all), len(all)))
		for i := range all {
			all[i] = randomValue(r, v.Index(i))
		}
		return "ARRAY[" + strings.Join(all, ", ") + "]"
	case k == reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case v.CanInt():
		v.SetInt(int64(r.Uint64()))
	case v.CanUint():
		v.SetUint(r.Uint64())
	default:
		v.SetFloat(r.NormFloat64() * 1e9)
	}
	return fmt.Sprintf("'%v'", v)
}

// testRandomRows writes random structs with a sink and the same values as SQL text. PostgreSQL must
// find them equal, and a lookup must read the text's rows as the structs.
func (s *server) testRandomRows(t *testing.T) {
	var columns []string
	typ := reflect.TypeFor[mixed]()
	for f := range typ.Fields() {
		columns = append(columns, fmt.Sprintf("%q %s", strings.ToLower(f.Name), f.Tag.Get("pg")))
	}
	s.create(t, "from_sink", strings.Join(columns, ", "))
	s.create(t, "from_text", strings.Join(columns, ", "))
	d := s.Database(servers.SQLLogin)
	rows := sqltable.Lookup[int64, mixed](d, "from_text", "id")
	for seed := range uint64(25) {
		var want mixed
		var values []string
		r := rand.New(rand.NewPCG(seed, 0))
		for f, v := range reflect.ValueOf(&want).Elem().Fields() {
			values = append(values, randomValue(r, v)+"::"+f.Tag.Get("pg"))
		}
		s.exec(t, "INSERT INTO from_text VALUES ("+strings.Join(values, ", ")+")")
		if err := writeOne(t, sqltable.Sink[mixed](d, "from_sink"), fmt.Sprint("random", seed), want); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		got, _, err := rows.Get(t.Context(), want.ID)
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Fatalf("seed %d: %v\n%s", seed, err, diff)
		}
		if other := s.read(t, "SELECT d::text FROM (TABLE from_text EXCEPT TABLE from_sink) d"); len(other) > 0 {
			t.Fatalf("seed %d: the sink has not written %s, but %s", seed, other, s.read(t, fmt.Sprint("SELECT r::text FROM from_sink r WHERE id = ", want.ID)))
		}
	}
	s.exec(t, "UPDATE from_text SET took = '1 month'")
	_, err := sqltable.Lookup[bool, mixed](d, "from_text", "yes").All(t.Context(), true)
	sqlErrorHas(t, err, `"took"`, "months")
}

// testCompositeKey checks that a table whose key has three columns is read once, across restores
// at different parallelisms, and that its state is refused for another table.
func (s *server) testCompositeKey(t *testing.T) {
	s.fill(t, "numbered", 10)
	s.create(t, "lines_of_orders", plainColumns+", paid BOOLEAN NOT NULL, line INT NOT NULL, PRIMARY KEY (name, paid, line)")
	s.exec(t, "INSERT INTO lines_of_orders (id, name, paid, line) SELECT id, CONCAT('n', id % 13), id % 2 = 0, 50 - (id - id % 13) / 13 FROM numbered")
	d := s.Database(servers.SQLLogin)
	var sc *scanner
	for seed, rows := range []int{7, 100, 1 << 14} {
		sc = &scanner{t: t, source: sqltable.Scan[Row](d, "lines_of_orders", sqltable.SplitRows(rows))}
		err := sc.read(uint64(seed), func(int) {})
		ids := map[int64]bool{}
		for _, r := range sc.got {
			ids[r.ID] = true
		}
		if err != nil || len(sc.got) != 1024 || len(ids) != 1024 {
			t.Errorf("ranges of %d: %d rows, %d different ones, %v", rows, len(sc.got), len(ids), err)
		}
	}
	sc.snapshot()
	other, err := sqltable.Scan[Row](d, "numbered").NewEnumerator(sc.context())
	if err == nil {
		err = other.Start(sc.enumeratorState, sc.notify)
	}
	sqlErrorHas(t, err, "reads table numbered, but its state is that of a scan of table lines_of_orders")
}
