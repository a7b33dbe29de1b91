package codec

import (
	"math"
	"strings"
	"testing"
	"time"
)

func mustLoad(t testing.TB, name string) *time.Location {
	t.Helper()
	loc, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return loc
}

func TestTimesNeedNoAllocation(t *testing.T) {
	c, buf := mustFor[time.Time](t), make([]byte, 0, timeSize)
	for _, loc := range []*time.Location{time.UTC, time.Local, time.FixedZone("", 19800), mustLoad(t, "Europe/Berlin")} {
		at := time.Unix(1772407800, 5).In(loc)
		if n := testing.AllocsPerRun(10, func() {
			if got, _, err := c.Decode(c.Append(buf, at)); err != nil || got.Hour() != at.Hour() {
				t.Errorf("%v became %v, %v", at, got, err)
			}
		}); n > 0 {
			t.Errorf("%v: %v allocations", at, n)
		}
	}
	refused(t, c, time.Now().In(time.FixedZone("Eastern Standard Time", -18000)), "shorter")
}

// folded is a key whose codec loses the case.
type folded string

type foldedCoder struct{}

func (foldedCoder) Append(dst []byte, v folded) []byte {
	return append(dst, strings.ToLower(string(v))...)
}
func (foldedCoder) Decode(src []byte) (folded, error) { return folded(src), nil }

func TestKeysOfMapsSurvive(t *testing.T) {
	at := time.Unix(1772407800, 0)
	times := mustFor[map[time.Time]int](t)
	for _, key := range []time.Time{at, time.Now(), at.In(time.FixedZone("", 0)), at.In(mustLoad(t, "Europe/Berlin"))} {
		refused(t, times, map[time.Time]int{key: 1}, "t.UTC()")
	}
	type key struct {
		Score float64
		At    [2]time.Time
	}
	refused(t, mustFor[map[key]int](t), map[key]int{{At: [2]time.Time{1: at}}: 1}, "t.UTC()")
	keeps(t, map[key]int{{math.NaN(), [2]time.Time{}}: 1, {math.NaN(), [2]time.Time{}}: 1}, same)
	now := time.Now().UTC()
	keeps(t, map[time.Time]int{{}: 1, now: 2}, func(m map[time.Time]int) any { return []int{m[time.Time{}], m[now]} })

	var types Types
	if err := types.Add(Custom("folded", 1, foldedCoder{})); err != nil {
		t.Fatal(err)
	}
	c, err := In[map[folded]int](&types)
	if err != nil {
		t.Fatal(err)
	}
	refused(t, c, map[folded]int{"ann": 1, "Ann": 2}, "codec.Custom")
	if got, err := Whole(c, c.Append(nil, map[folded]int{"ann": 1})); err != nil || got["ann"] != 1 {
		t.Errorf("got %v, %v", got, err)
	}
}

// Values of format 1 read as that format has read them, and its programs are refused newer ones.
func TestFormat1(t *testing.T) {
	type record struct {
		At     time.Time
		Tags   []string
		Counts map[time.Time]int
	}
	old, _ := Format1[record](nil)
	now, _ := ForRecords[record](nil)
	at := time.Unix(1772407800, 0).In(mustLoad(t, "Europe/Berlin"))
	move, err := now.From(old.Schema())
	if err != nil {
		t.Fatal(err)
	}
	moved, _, _ := move(nil, old.Append(nil, record{at, []string{}, map[time.Time]int{}}))
	if got, err := Whole(now, moved); err != nil || got.At != at.UTC() || got.Tags != nil || got.Counts != nil {
		t.Errorf("got %#v, %v", got, err)
	}
	if c, why := Compatible(now.Schema(), old.Schema()); c != Incompatible || !strings.Contains(why, "format 2") {
		t.Errorf("%v: %s", c, why)
	}
	numbers, _ := Format1[int](nil)
	lists, _ := Format1[[]int](nil)
	if c, _ := Compatible(numbers.Schema(), mustFor[int](t).Schema()); c != AsIs {
		t.Errorf("a number is to %v", c)
	}
	if c, _ := Compatible(lists.Schema(), mustFor[[]int](t).Schema()); c != Migrate {
		t.Errorf("a slice is %v, so its state would keep a schema that has no empty ones", c)
	}
}
