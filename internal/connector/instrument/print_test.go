package instrument

import (
	"errors"
	"math"
	"math/big"
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
)

type node struct {
	next *node
	at   time.Time
}

func (node) String() string { return "hides its fields" }

func TestPrinter(t *testing.T) {
	ring := &node{at: time.Unix(1, 0).In(time.FixedZone("east", 3600))}
	ring.next = ring
	shared := new(7)
	message := &metapb.Setting{Key: "k"}
	proto.Size(message) // fills its caches
	var p printer
	for _, c := range []struct {
		value any
		want  string
	}{
		{"two\nlines\x1b", `"two\nlines\x1b"`},
		{[][]byte{nil, {}, {'\n'}}, `["" "" "\n"]`},
		{[]*int{shared, shared, nil}, "[7 7 nil]"},
		{[]any{1, uint8(1), nil, errors.New("x")}, `[int(1) uint8(1) nil *errors.errorString({s:"x"})]`},
		{[2]float32{0.1, float32(math.NaN())}, "[0.1 NaN]"},
		{map[string]bool{"b": true, "c": false, "a": true}, `map["a":true "b":true "c":false]`},
		{struct{ m map[int]node }{map[int]node{1: {}}}, "{m:map[1:{next:nil at:0001-01-01T00:00:00Z}]}"},
		{ring, "{next:cycle at:1970-01-01T00:00:01Z}"},
		{big.NewInt(-5), `"-5"`},
		{message, `{Key:"k" Value:"" Origin:""}`},
		{struct{ F func() }{}, "{F:func}"},
	} {
		if got := string(p.line(reflect.ValueOf(c.value))); got != c.want+"\n" {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
