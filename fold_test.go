package weir

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/codec"
)

// TestFoldCopiesInit: a fold that changes its accumulator in place does not change the
// initial one of other keys.
func TestFoldCopiesInit(t *testing.T) {
	type visits struct {
		Pages map[string]int
		Last  *time.Time
		Path  [][]string
	}
	at := time.Unix(7, 0)
	first := copier(&Env{}, visits{Pages: map[string]int{"start": 0}, Last: &at, Path: [][]string{{"start"}}})
	ann := first()
	ann.Pages["shop"]++
	*ann.Last = time.Unix(8, 0)
	ann.Path[0][0] = "shop"
	bob := first()
	if !maps.Equal(bob.Pages, map[string]int{"start": 0}) || !bob.Last.Equal(time.Unix(7, 0)) || !slices.Equal(bob.Path[0], []string{"start"}) {
		t.Errorf("bob begins with %v, %v, %v", bob.Pages, bob.Last, bob.Path)
	}

	// In a job:
	var got basket[string]
	runJob(t, func(env *Env) error {
		env.From("numbers", numbers(100)).KeyBy(func(i uint64) uint64 { return i % 10 }).
			Fold("seen", map[uint64]bool{}, func(seen map[uint64]bool, i uint64) map[uint64]bool { seen[i] = true; return seen },
				func(k uint64, seen map[uint64]bool) string {
					return string(rune('0'+k)) + ":" + string(rune('a'+len(seen)))
				}, AtEnd).
			To("basket", &got)
		return nil
	}, []int{2}, nil)
	for _, s := range got.sorted() {
		if s[2:] != "k" {
			t.Errorf("%s: want the key with its own 10 numbers only", s)
		}
	}
}

// registers is a type with an unexported field and a codec of its own.
type registers struct{ all []byte }

type registersCoder struct{}

func (registersCoder) Append(dst []byte, r registers) []byte { return append(dst, r.all...) }
func (registersCoder) Decode(src []byte) (registers, error) {
	return registers{slices.Clone(src)}, nil
}

// TestFoldCopiesCustomInit: init is also copied if only a custom codec can copy it.
func TestFoldCopiesCustomInit(t *testing.T) {
	var env Env
	env.Use(codec.Custom("registers", 1, registersCoder{}))
	first := copier(&env, registers{make([]byte, 2)})
	first().all[0] = 1
	if bob := first(); env.err != nil || !slices.Equal(bob.all, []byte{0, 0}) {
		t.Errorf("bob begins with %v, %v", bob.all, env.err)
	}
}

// TestFoldEmptiesMap: a map in the accumulator that became empty can be written to again.
func TestFoldEmptiesMap(t *testing.T) {
	var got basket[int]
	runJob(t, func(env *Env) error {
		env.From("numbers", numbers(30)).KeyBy(func(i uint64) uint64 { return i % 10 }).
			Fold("odd", map[uint64]bool{}, func(seen map[uint64]bool, i uint64) map[uint64]bool {
				if seen[i%10] {
					delete(seen, i%10)
				} else {
					seen[i%10] = true
				}
				return seen
			}, func(_ uint64, seen map[uint64]bool) int { return len(seen) }, AtEnd).
			To("basket", &got)
		return nil
	}, []int{2}, nil)
	if all := got.sorted(); !slices.Equal(all, slices.Repeat([]int{1}, 10)) {
		t.Errorf("got %v, want ten times 1", all)
	}
}

// TestFoldWithStringKeys: a Fold that changes most accumulators in place emits each running sum once,
// with its own key, also across restores and rescales.
func TestFoldWithStringKeys(t *testing.T) {
	const n, keys = 20_000, 50
	type name string
	keyOf := func(i uint64) name { return name(strings.Repeat("k", int(i%keys)) + "\x00"[:i%keys%3/2]) }
	for scenario, sc := range scenarios {
		var got basket[string]
		runJob(t, func(env *Env) error {
			env.From("numbers", held[uint64]{numbers(n), len(sc.checkpoints)}).KeyBy(keyOf).
				Fold("count", 0, func(count int, _ uint64) int { return count + 1 },
					func(k name, count int) string { return fmt.Sprintf("%q %d", k, count) }).
				To("basket", &got)
			return nil
		}, sc.parallelism, sc.checkpoints)
		var want []string
		for i := range uint64(n) {
			want = append(want, fmt.Sprintf("%q %d", keyOf(i), i/keys+1))
		}
		if slices.Sort(want); !slices.Equal(got.sorted(), want) {
			t.Errorf("%s: the %d results differ from the %d running counts", scenario, len(got.sorted()), n)
		}
	}
}

// TestFoldReportsKey: a panic in a Fold names the key of its record, also if the accumulator is
// changed in place.
func TestFoldReportsKey(t *testing.T) {
	build := func(env *Env) error {
		env.Set("restart-strategy.type", "none")
		env.From("numbers", numbers(100), Parallelism(1)).KeyBy(func(i uint64) string { return fmt.Sprint("customer-", i%10) }).
			Fold("sum", 0, func(sum int, i uint64) int {
				if i == 53 {
					panic("hot")
				}
				return sum + 1
			}, func(_ string, sum int) int { return sum }, AtEnd).Print()
		return nil
	}
	var stdout, stderr strings.Builder
	run(t.Context(), build, nil, nil, func(string) string { return "" }, &stdout, &stderr)
	if text := stderr.String(); !strings.Contains(text, `operator "sum"`) || !strings.Contains(text, "key customer-3 ") {
		t.Errorf("stderr is %q", text)
	}
}
