package watermark

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestMerger has transcripts of calls for the inputs a, b, c…, and the merged watermark after each: "a5" is Advance,
// "a-" Pause, "a?" Expect, "a!" Resume, "a." End.
func TestMerger(t *testing.T) {
	for _, c := range []struct {
		name, steps, want string
		floor             int64
	}{
		{name: "the least counts", steps: "a5 b3 c9 b7 a4 a8", want: "min min 3 5 5 7"},
		{name: "an idle one does not", steps: "a5 b3 c- b9 a10", want: "min min 3 5 9"},
		{name: "it counts again, even if it is behind", steps: "a5 b5 c- c2 a6 b7 c6 a8 b8 c9", want: "min min 5 5 5 5 6 6 6 8"},
		{name: "all idle: the greatest", steps: "a5 b7 c- a- b- a6 b8 a9", want: "min min 5 7 7~ 7 7 8"},
		{name: "one that is expected holds", steps: "a5 b5 c- b- a- a? b? a! a9 b! b8", want: "min min 5 5 5~ 5 5 5 5 5 8"},
		{name: "its earlier idleness is outdated", steps: "a5 b5 c- a- a? b? a! a9 a- b- b! b-", want: "min min 5 5 5 5 5 5 5 5 5 9~"},
		{name: "so is each but the last", steps: "a5 b5 c- b? b? a9 b! b- b! b-", want: "min min 5 5 5 5 5 5 5 9"},
		{name: "ended ones leave", steps: "a5 b7 c. a. b9 b.", want: "min min 5 7 9 max"},
		{name: "an idle one's end", steps: "a5 b7 c- c. a9", want: "min min 5 5 7"},
		{name: "only idle ones are left", steps: "a5 b7 c- b- a.", want: "min min 5 5 7~"},
		{name: "never below the floor", floor: 6, steps: "a5 b5 c5 a7 b8 c9 a4", want: "6 6 6 6 6 7 7"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := New(3, Min)
			if c.floor != 0 {
				m = New(3, c.floor)
			}
			var got []string
			for _, s := range strings.Fields(c.steps) {
				before := show(m)
				changed := play(m, s)
				if real := show(m) != before; !strings.ContainsAny(s, "?!") && changed != real {
					t.Errorf("%s: changed is %v", s, changed)
				}
				got = append(got, show(m))
			}
			if g := strings.Join(got, " "); g != c.want {
				t.Errorf("%s\n got %s\nwant %s", c.steps, g, c.want)
			}
		})
	}
}

func play(m *Merger, step string) bool {
	i := int(step[0] - 'a')
	switch rest := step[1:]; rest {
	case "-":
		return m.Pause(i)
	case ".":
		return m.End(i)
	case "!":
		m.Resume(i)
		return false
	case "?":
		m.Expect(i)
		return false
	default:
		at, err := strconv.ParseInt(rest, 10, 64)
		if err != nil {
			panic(err)
		}
		return m.Advance(i, at)
	}
}

func show(m *Merger) string {
	s := strconv.FormatInt(m.At(), 10)
	switch m.At() {
	case Min:
		s = "min"
	case Max:
		s = "max"
	}
	if m.Idle() {
		s += "~"
	}
	return s
}

// TestMergedNeverGoesBack: the merged watermark never decreases, and is never higher than that of an input that has
// always counted.
func TestMergedNeverGoesBack(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		n := 1 + r.IntN(5)
		m := New(n, Min)
		at, faithful := make([]int64, n), slices.Repeat([]bool{true}, n)
		for i := range at {
			at[i] = Min
		}
		var steps []string
		for range 60 {
			i, before := r.IntN(n), m.At()
			step := ""
			switch r.IntN(12) {
			case 0:
				step, faithful[i] = fmt.Sprintf("%c-", 'a'+i), false
			case 1:
				step, faithful[i] = fmt.Sprintf("%c.", 'a'+i), false
			case 2:
				step = fmt.Sprintf("%c!", 'a'+i)
			default:
				v := r.Int64N(100)
				step, at[i] = fmt.Sprintf("%c%d", 'a'+i, v), max(at[i], v)
			}
			steps = append(steps, step)
			play(m, step)
			if m.At() < before {
				t.Fatalf("seed %d: %v: from %d back to %d", seed, steps, before, m.At())
			}
			for j := range at {
				if faithful[j] && m.At() > at[j] {
					t.Fatalf("seed %d: %v: at %d, but input %d is at %d", seed, steps, m.At(), j, at[j])
				}
			}
		}
	}
}
