package flink_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/savepoint/flink"
)

// follow adds the flags of a hint in r to o.
func follow(t *testing.T, o *flink.Options, r api.StartCheck, hint advice.Hint, fill ...string) {
	t.Helper()
	flag, pair, _ := strings.Cut(advicetest.Command(t, strings.Join(r.Hints, "\n"), hint, fill...), " ")
	switch old, target, _ := strings.Cut(pair, "="); flag {
	case "-n":
		o.AllowNonRestored = true
	case "--map-uid":
		o.MapUIDs[old] = target
	case "--map-state":
		o.MapStates[old] = target
	default:
		t.Fatalf("unknown flag %q", flag)
	}
}

func noOptions() flink.Options {
	return flink.Options{MapUIDs: map[string]string{}, MapStates: map[string]string{}}
}

// withValue returns the operator or state whose description in the hints shows that value.
func withValue(t *testing.T, r api.StartCheck, value int) string {
	t.Helper()
	found := regexp.MustCompile(fmt.Sprintf(`"(\w+)" \(.* has %d\)`, value)).FindStringSubmatch(strings.Join(r.Hints, "\n"))
	if found == nil {
		t.Fatalf("no hint shows the value %d: %q", value, r.Hints)
	}
	return found[1]
}

// labeled shows the name of a value state before its value.
func labeled[V any](label, state string) declaration {
	return together(func(*weir.Setup) func() string { return func() string { return label } }, valueState[V](state))
}

type withNulls struct {
	A, B *string
	C    *int64
	D    *[]string
	E    *time.Time
}

// TestHintsFitByKindAndType moves a job whose operators have no uids, and states of the same name.
func TestHintsFitByKindAndType(t *testing.T) {
	parts := []part{
		keyed("views", labeled[int64]("views", "v")), keyed("buys", labeled[int64]("buys", "v")), keyed("names", valueState[string]("v")),
		keyedBy("amounts", func(paid) int64 { return 20 }, valueState[int64]("v")), keyed("lists", listState[int64]("v")),
		keyed("limits", together(valueState[int64]("min"), valueState[int64]("max"), valueState[string]("name"))),
		keyed("nulls", valueState[withoutNulls]("v")),
	}
	o := noOptions()
	r := refused(t, "anonymous", parts, o)
	if n := strings.Count(fmt.Sprint(r.Hints), "--map-"); n != 9 {
		t.Errorf("%d hints for 6 operators and 3 states: %q", n, r.Hints)
	}
	var certain []string
	for _, op := range r.Operators {
		if op.Closest != "" {
			certain = append(certain, op.Closest)
			follow(t, &o, r, advice.MapState("", op.UID, op.Closest))
		}
	}
	if slices.Sort(certain); !slices.Equal(certain, []string{"amounts", "lists", "names", "nulls"}) {
		t.Errorf("certain are %q", certain)
	}
	follow(t, &o, r, advice.MapState("limits", "text", "name"))

	// Only the user can tell the others apart. One choice makes the other certain.
	views, buys := withValue(t, r, 111), withValue(t, r, 999)
	follow(t, &o, r, advice.ChooseMapping("", buys, "NEW", advicetest.Any+`fits "views" and "buys"`), "NEW", "buys")
	follow(t, &o, r, advice.ChooseMapping("limits", withValue(t, r, 2), "NEW", advicetest.Any+`fits "max" and "min"`), "NEW", "max")
	r = refused(t, "anonymous", parts, o)
	follow(t, &o, r, advice.MapState("", views, "views"))
	follow(t, &o, r, advice.MapState("limits", "low", "min"))

	parts[len(parts)-1] = keyed("nulls", func(s *weir.Setup) func() string {
		v := s.Value[withNulls]("v")
		return func() string { n, ok := v.Get(); return fmt.Sprint(ok, n.A == nil) }
	})
	_, s := imported(t, "anonymous", parts, o)
	expectOutput(t, s, 2, parts, "ann: views 111 true", "bob: views 111 true", "ann: buys 999 true", "bob: buys 999 true",
		"ann: anntrue", "bob: bobtrue", "20: -20 true", "20: -20 true", "ann: [10 5]", "bob: [20]",
		"ann: 1 true 2 true anntrue", "bob: 1 true 2 true bobtrue", "ann: true true", "bob: true false")
}

// TestHintForOneOfSeveral has one operator that the states of two fit, and one that none fits.
func TestHintForOneOfSeveral(t *testing.T) {
	parts, o := []part{keyed("buys", valueState[int64]("v")), keyed("flags", valueState[bool]("v"))}, noOptions()
	r := refused(t, "anonymous", parts, o)
	if hints := fmt.Sprint(r.Hints); strings.Count(hints, "--map-uid") != 1 || !strings.Contains(hints, `operator "flags" gets no state`) {
		t.Errorf("hints: %q", r.Hints)
	}
	follow(t, &o, r, advice.ChooseMapping("", "OLD", "buys", `each of these 2 fits "buys"`), "OLD", withValue(t, r, 999))
	follow(t, &o, refused(t, "anonymous", parts, o), advice.DropState(advicetest.Any+", and 3 more that are unmapped"))
	_, s := imported(t, "anonymous", parts, o)
	expectOutput(t, s, 1, parts, "ann: 999 true", "bob: 999 true", "ann: false false", "bob: false false")
}

func TestHintToDropFields(t *testing.T) {
	type balance struct{ Balance int64 }
	parts, o := []part{keyed("accounts", valueState[balance]("account"))}, noOptions()
	follow(t, &o, refused(t, "states", parts, o), advice.DropImportedFields())
	_, s := imported(t, "states", parts, o)
	expectOutput(t, s, 1, parts, "ann: {15} true", "bob: {20} true", "ann: timer 5000", "ann: timer 10000", "bob: timer 20000", "zoë: timer 7000")
}
