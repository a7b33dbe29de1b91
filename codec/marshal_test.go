package codec

import (
	"errors"
	"fmt"
	"math/big"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/base/layout"
)

// label has only methods for text. An empty one is not the zero value.
type label struct{ text string }

func (l label) MarshalText() ([]byte, error) {
	if l.text == "broken" {
		return nil, errors.New("no text")
	}
	return []byte(strings.TrimPrefix(l.text, "empty")), nil
}

func (l *label) UnmarshalText(b []byte) error {
	if l.text = string(b); len(b) == 0 {
		l.text = "empty"
	}
	return nil
}

// logged has a codec without its methods, which lose a field.
type logged struct {
	User   string
	Amount big.Int
}

func (l logged) MarshalText() ([]byte, error)  { return []byte(l.User), nil }
func (l *logged) UnmarshalText(b []byte) error { l.User = string(b); return nil }

type (
	day time.Time
	// price has the methods of its embedded field.
	price struct {
		big.Rat
		Currency string
	}
	// lease and fee have them too, and a field that they would lose.
	lease struct {
		netip.Addr
		owner string
	}
	fee struct {
		*big.Int
		currency string
	}
	// tagged overrides the methods of its embedded field.
	tagged struct {
		label
		tag string
	}
)

func (t tagged) MarshalText() ([]byte, error) { return []byte(t.text + "#" + t.tag), nil }

func (t *tagged) UnmarshalText(b []byte) error {
	t.text, t.tag, _ = strings.Cut(string(b), "#")
	return nil
}

// sketch compacts itself when it is marshalled.
type sketch struct{ pending, sums []byte }

func (s *sketch) MarshalBinary() ([]byte, error) {
	for _, n := range s.pending {
		s.sums[0] += n
	}
	s.pending = nil
	return s.sums, nil
}

func (s *sketch) UnmarshalBinary(b []byte) error { s.sums = b; return nil }

// keeps checks that show prints the same for v and for its decoded copy.
func keeps[T any](t *testing.T, v T, show func(T) any) {
	t.Helper()
	c := mustFor[T](t)
	encoded := c.Append(nil, v)
	got, err := Whole(c, encoded)
	clear(encoded)
	if err != nil || fmt.Sprint(show(got)) != fmt.Sprint(show(v)) {
		t.Errorf("%T: %v became %v, %v", v, show(v), show(got), err)
	}
}

func same[T any](v T) any { return v }

func TestUsualTypes(t *testing.T) {
	huge := new(big.Int).Lsh(big.NewInt(-3), 2000)
	keeps(t, huge, same)
	keeps(t, []*big.Int{nil, new(big.Int), huge}, same)
	keeps(t, map[string]big.Int{"a": *huge, "b": {}}, same)
	keeps(t, new(big.Float).SetPrec(200).SetInt64(7), func(f *big.Float) any { return []any{f, f.Prec()} })
	keeps(t, [3]netip.Addr{{}, netip.MustParseAddr("fe80::1%eth0"), netip.MustParseAddr("192.0.2.1")}, same)
	keeps(t, &url.URL{Scheme: "https", User: url.User("ann"), Host: "example.com"}, same)
	keeps(t, regexp.MustCompile("a+"), func(r *regexp.Regexp) any { return r.FindString("baab") })
	keeps(t, []label{{}, {"empty"}, {"x"}}, same)
	keeps(t, logged{"ann", *huge}, same)
	keeps(t, price{*big.NewRat(1, 3), "EUR"}, func(p price) any { return p.Rat.String() + p.Currency })
	keeps(t, tagged{label{"a"}, "b"}, same)
	keeps(t, &sketch{[]byte{1, 2}, []byte{4}}, func(s *sketch) any { b, _ := s.MarshalBinary(); return b })
	noon := day(time.Date(2026, 3, 2, 12, 0, 0, 0, mustLoad(t, "Asia/Kolkata")))
	keeps(t, noon, func(d day) any { return time.Time(d) })
	keeps(t, struct{ day }{noon}, func(d struct{ day }) any { return time.Time(d.day) })
}

// A marshalled field that is added to a stored type is zero, and one of another type is refused.
func TestMarshalledFieldsEvolve(t *testing.T) {
	type v1 struct{ N int }
	type v2 struct {
		N    int
		Sum  big.Int
		From netip.Addr
	}
	type v3 struct{ Sum big.Rat }
	move, err := mustFor[v2](t).From(mustFor[v1](t).Schema())
	if err != nil {
		t.Fatal(err)
	}
	moved, _, _ := move(nil, mustFor[v1](t).Append(nil, v1{7}))
	if got, err := Whole(mustFor[v2](t), moved); err != nil || got.N != 7 || got.Sum.Sign() != 0 || got.From.IsValid() {
		t.Errorf("got %v, %v", got, err)
	}
	if c, why := Compatible(mustFor[v2](t).Schema(), mustFor[v3](t).Schema()); c != Incompatible || !strings.Contains(why, "big.Int") {
		t.Errorf("%v: %s", c, why)
	}
}

func errorOf[C any](_ C, err error) string { return fmt.Sprint(err) }

// errorFor returns the error of the codec for the type of its argument.
func errorFor[T any](T) string { return errorOf(For[T]()) }

func TestTypesWithoutMarshalling(t *testing.T) {
	for _, c := range []struct{ got, want, not string }{
		{errorFor(lease{owner: "ann"}), "lease.owner has type string, and is not exported", "<nil>"},
		{errorFor(fee{currency: "EUR"}), "codec.Custom", "<nil>"},
		{errorOf(For[struct{ Text strings.Builder }]()), "codec.Custom", "export it"},
		{errorOf(ForKey[netip.Addr]()), "convert it to a string", "export it"},
		{errorOf(For[map[netip.Addr]int]()), "convert it to a string", "export it"},
		{errorOf(ForKey[day]()), "time.Time", "export it"},
	} {
		if !strings.Contains(c.got, c.want) || strings.Contains(c.got, c.not) {
			t.Errorf("the error is %q, want one with %q and without %q", c.got, c.want, c.not)
		}
	}
	refused(t, mustFor[label](t), label{"broken"}, "no text")
	refused(t, mustFor[sketch](t), sketch{[]byte{1, 2}, []byte{4}}, "use a pointer, *codec.sketch")
	refused(t, mustFor[*url.URL](t), &url.URL{RawQuery: "q=a\tb"}, "does not read what it wrote")
}

// refused checks that c does not encode v, and gives a reason with the text want.
func refused[T any](t *testing.T, c Codec[T], v T, want string) {
	t.Helper()
	defer func() {
		t.Helper()
		if err, _ := recover().(error); !errors.Is(err, layout.ErrUnencodable) || !strings.Contains(err.Error(), want) {
			t.Errorf("encode %v: %v, want a refusal with %q", v, err, want)
		}
	}()
	c.Append(nil, v)
}
