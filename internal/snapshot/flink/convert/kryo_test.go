package convert

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// item has other names than the class Item in Classes.java, and they sort in the other order.
type item struct {
	At    string
	Price int64
}

// fee has the same types as item.
type fee struct {
	Kind   string
	Amount int64
}

type order struct {
	ID    string
	Items []item
	Fees  []fee
}

type wide struct {
	A bool                `weir:"was=a"`
	B int8                `weir:"was=b"`
	C int16               `weir:"was=c"`
	D uint16              `weir:"was=d"`
	E int                 `weir:"was=e"`
	F float32             `weir:"was=f"`
	G float64             `weir:"was=g"`
	H int64               `weir:"was=h"`
	I *int32              `weir:"was=i"`
	J string              `weir:"was=j"`
	K time.Time           `weir:"was=k"`
	L time.Time           `weir:"was=l"`
	M time.Time           `weir:"was=m"`
	N [16]byte            `weir:"was=n"`
	O []byte              `weir:"was=o"`
	P []int64             `weir:"was=p"`
	Q []string            `weir:"was=q"`
	R map[string]int64    `weir:"was=r"`
	S item                `weir:"was=s"`
	T fee                 `weir:"was=t"`
	U []fee               `weir:"was=u"`
	V []item              `weir:"was=v"`
	W map[int]bool        `weir:"was=w"`
	X map[string][]string `weir:"was=x"`
	Y []string            `weir:"was=y"`
	Z *string             `weir:"was=z"`
}

// stateShower emits the state of the key of each record.
type stateShower struct{ show func() any }

func (s stateShower) Process(_ *weir.Ctx[int], _ int, out *weir.Collector[string]) error {
	out.Emit(fmt.Sprint(s.show()))
	return nil
}

func (stateShower) OnBroadcast(int, *weir.Collector[string]) error { return nil }

// showing returns a program that shows a state of the key 2.
func showing(uid string, declare func(*weir.Setup) func() any) func(*weir.Env) error {
	return func(env *weir.Env) error {
		env.FromSlice("keys", []int{2}).KeyBy(weir.Self[int]).ConnectBroadcast(uid, env.FromSlice[int]("none", nil).Broadcast(),
			func(s *weir.Setup) stateShower { return stateShower{declare(s)} }).Discard("shown")
		return nil
	}
}

func showingValue[V any](uid string) func(*weir.Env) error {
	return showing(uid, func(s *weir.Setup) func() any {
		v := s.Value[V]("v")
		return func() any { x, _ := v.Get(); return x }
	})
}

func showingList[E any]() func(*weir.Env) error {
	return showing("list", func(s *weir.Setup) func() any {
		l := s.List[E]("v", weir.TTL(100*365*24*time.Hour))
		return func() any { return slices.Collect(l.All()) }
	})
}

func showingBroadcast[V any]() func(*weir.Env) error {
	return showing("broadcast", func(s *weir.Setup) func() any {
		m := s.BroadcastMap[int, V]("v")
		return func() any { return maps.Collect(m.All()) }
	})
}

type elementShower struct{}

func (elementShower) Process(_ *weir.Ctx[int], _ window.Span, all []window.Element[item], out *weir.Collector[string]) error {
	out.Emit(fmt.Sprint(all))
	return nil
}

func showingWindow(env *weir.Env) error {
	env.FromSlice[item]("none", nil).EventTime(func(item) time.Time { return time.UnixMilli(1) }, 0).KeyBy(func(item) int { return 0 }).
		Window(window.Tumbling(time.Minute)).Process("window", func(*weir.Setup) elementShower { return elementShower{} }).Discard("shown")
	return nil
}

type kryoCase struct {
	name  string
	build func(*weir.Env) error
	want  string // the output, or a part of the refusal
	hooks []Hook
}

func exactKryoCases() []kryoCase {
	type transfer struct {
		Receiver string `weir:"was=to"`
		Sender   string `weir:"was=from"`
		Cents    int64  `weir:"was=amount"`
		Charge   int64  `weir:"was=fee"`
	}
	type flagged struct {
		N  int64
		On bool
	}
	type click struct {
		First, Last string
		Took        time.Duration
	}
	type shape struct {
		Kind string
		Size float64
	}
	shapeOf := func(class string) Hook {
		return NewKryoHook("Classes$"+class, func(r *KryoReader) (shape, error) { return shape{class, r.Read[float64]()}, nil })
	}
	kinds := []string{"VIEW", "BUY"}
	price := func(_ int, i item) (int64, error) { return i.Price, nil }
	return []kryoCase{
		{"lists in a POJO", showingValue[order]("order"), "{o [{shop 300} {shop 301}] [{tip 50}]}", nil},
		{"tags", showingValue[transfer]("transfer"), "{bob ann 700 2}", nil},
		{"another key decides", showingValue[flagged]("flagged"), "{0 true}", nil},
		{"all kinds of fields", showingValue[wide]("wide"), "{true -2 -300 120 -70000 1.5 -0.25 9 <nil> 1.50 " +
			"2023-11-14 22:13:20.000000005 +0000 UTC 2024-02-29 00:00:00 +0000 UTC 1970-01-02 00:00:00 +0000 UTC [0 0 0 0 0 0 0 1 0 0 0 0 0 0 0 2] " +
			"[1 2] [-1 1099511627776] [x yz x] map[one:1] {in 4} {tip 50} [{tip 50} {tip 50}] [{in 4}] map[3:true] map[k:[deep]] [] <nil>}", nil},
		{"list", showingList[item](), "[{a,b 22} {c 2}]", nil},
		{"map", showing("map", func(s *weir.Setup) func() any {
			m := s.Map[string, *item]("v")
			return func() any { v, _ := m.Get("k"); return *v }
		}), "{m 100}", nil},
		{"broadcast", showingBroadcast[item](), "map[0:{rule 0} 1:{rule 1} 2:{rule 2}]", nil},
		{"window", showingWindow, "[{0 {w 0}} {0 {w 1}} {0 {w 2}}]", nil},
		{"Convert of a list", showingList[int64](), "[22 2]", []Hook{NewHook("list", "v", price)}},
		{"Convert of a broadcast", showingBroadcast[int64](), "map[0:0 1:1 2:2]", []Hook{NewHook("broadcast", "v", price)}},
		{"enum", showingValue[map[string]int64]("kinds"), "map[BUY:7]",
			[]Hook{NewKryoHook("Classes$Kind", func(r *KryoReader) (string, error) { return r.Enum(kinds), nil })}},
		{"fields of an enum", showingValue[click]("click"), "{BUY VIEW 1.5s}", []Hook{NewKryoHook("Classes$Click",
			func(r *KryoReader) (click, error) {
				return click{r.Enum(kinds), r.Enum(kinds), r.Read[time.Duration]()}, nil
			})}},
		{"subclasses", showingValue[[]shape]("shapes"), "[{Circle 2} {Square 3}]", []Hook{shapeOf("Circle"), shapeOf("Square")}},
		{"serializer", showingValue[fee]("money"), "{EUR 1234}", []Hook{NewKryoHook("Classes$Money",
			func(r *KryoReader) (fee, error) {
				return fee{r.Read[string](), int64(binary.BigEndian.Uint16(r.Bytes(2)))}, nil
			})}},
	}
}

// forEachKryo runs f with the samples of Kryo 2 and Kryo 5.
func forEachKryo(t *testing.T, cases []kryoCase, f func(t *testing.T, c kryoCase, from *weirtest.Savepoint, printed string)) {
	for _, release := range []string{"flink-1.20", "flink-2.3"} {
		for _, c := range cases {
			t.Run(release+"/"+c.name, func(t *testing.T) {
				from, printed := importWith(t, "testdata/kryo/"+release, c.build, Options{AllowNonRestored: true}, c.hooks...)
				f(t, c, from, printed)
			})
		}
	}
}

func TestOwnClassesInKryo(t *testing.T) {
	forEachKryo(t, exactKryoCases(), func(t *testing.T, c kryoCase, from *weirtest.Savepoint, printed string) {
		if from == nil || c.hooks == nil && !strings.Contains(printed, "Kryo stores no names or types of fields") {
			t.Fatal(printed)
		}
		var got []string
		weirtest.Run(t, c.build, weirtest.From(from), weirtest.Capture("shown", &got)).Wait()
		if !slices.Equal(got, []string{c.want}) {
			t.Errorf("got  %q\nwant %q", got, c.want)
		}
	})
}

func TestInexactClassesInKryoAreRefused(t *testing.T) {
	const ambiguous, misfit = "can be read in more than one way", "does not fit the program's type"
	type half struct {
		To     string `weir:"was=to"`
		From   string `weir:"was=from"`
		Amount int64
		Fee    int64
	}
	type transfer struct {
		Amount, Fee int64
		From, To    string
	}
	type flagged struct {
		Active bool
		Count  int64
	}
	type lacking struct{ Shop string }
	type surplus struct {
		Shop  string
		Cents int64
		Paid  bool
	}
	type other struct {
		Shop  string
		Cents float64
	}
	hook := func(f func(*KryoReader) (int64, error)) []Hook { return []Hook{NewKryoHook("Classes$Item", f)} }
	forEachKryo(t, []kryoCase{
		{"fields of the same type", showingValue[transfer]("transfer"), ambiguous, nil},
		{"too few tags", showingValue[half]("transfer"), `weir:"was=name"`, nil},
		{"no key decides", showingValue[flagged]("undecided"), ambiguous, nil},
		{"a field is missing", showingList[lacking](), misfit, nil},
		{"a field is new", showingList[surplus](), misfit, nil},
		{"another type", showingList[other](), misfit, nil},
		{"subclasses", showingValue[[]struct{ Size float64 }]("shapes"), misfit, nil},
		{"enum", showingValue[map[string]int64]("kinds"), `"Classes$Kind" in Kryo is not supported: read it with flink.ConvertKryo`, nil},
		{"serializer", showingValue[fee]("money"), `"Classes$Money" in Kryo is not supported`, nil},
		{"hook reads too little", showingList[int64](), "not what the function of ConvertKryo reads",
			hook(func(r *KryoReader) (int64, error) { return r.Read[int64](), nil })},
		{"hook fails", showingList[int64](), "no rate", hook(func(r *KryoReader) (int64, error) { return r.Read[int64](), errors.New("no rate") })},
		{"too few constants", showingValue[map[string]int64]("kinds"), "not what the function of ConvertKryo reads",
			[]Hook{NewKryoHook("Classes$Kind", func(r *KryoReader) (string, error) { return r.Enum([]string{"VIEW"}), nil })}},
	}, func(t *testing.T, c kryoCase, from *weirtest.Savepoint, printed string) {
		if from != nil || !strings.Contains(printed, c.want) {
			t.Errorf("want a refusal with %q, got: %s", c.want, printed)
		}
	})
}
