package job

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirstream/weir/proto/metapb"
)

func TestReloadOfUIDWithComma(t *testing.T) {
	const source = metapb.OperatorKind_OPERATOR_KIND_SOURCE
	operators := []*metapb.Operator{
		{Uid: "a, b", Kind: source, Reloads: true},
		{Uid: "c, d", Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, PickedTable: "t", Inputs: []*metapb.Input{{From: 0}}},
		{Uid: "e", Kind: source, Reloads: true},
	}
	for _, c := range []struct{ version, setting, want string }{
		{"0.5.0", `a\x2c b,e`, "<nil>"},
		{"1.0.0", `a\x2c b`, "<nil>"},
		{"0.5.0", "c, d", `write the uid "c, d" as c\x2c d`},
		{"0.4.0", `a\x2c b`, "build it with Weir 0.5 or later"},
		{"0.4.0", `c\x2c d, e`, "<nil>"},
	} {
		_, err := ReloadOf(&metapb.Plan{WeirVersion: c.version, Operators: operators}, ReloadedSources(c.setting))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s with Weir %s: %v, want %s", c.setting, c.version, err, c.want)
		}
	}
}
