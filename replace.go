package weir

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/minicluster"
	"github.com/weirstream/weir/proto/metapb"
)

// Replaced replaces sources and sinks that build declares by those of a test. It is an
// option of ProgramFor, used by weirtest.
func Replaced(set *minicluster.Replacements) Option {
	return optionFunc{Name: optReplaced, Apply: func(o *options) { o.replaced = set }}
}

// standIn returns the replacement of the source or sink id, or declared if there is none. want
// is the type operator.Source[T] or operator.Sink[T].
func (e *Env) standIn(id identity, declared any, kind metapb.OperatorKind, want reflect.Type) any {
	other, ok := e.standIns(kind)[id.uid]
	if !ok {
		return declared
	}
	if other == nil || !reflect.TypeOf(other).Implements(want) {
		e.fail(fmt.Errorf("%v can't be replaced by a %T: its type must be %v", id, other, want))
		return declared
	}
	return other
}

// standIns returns the replacements for operators of a kind, by uid.
func (e *Env) standIns(kind metapb.OperatorKind) map[string]any {
	switch {
	case e.replaced == nil:
		return nil
	case kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE:
		return e.replaced.Sources
	}
	return e.replaced.Sinks
}

// checkReplaced refuses a replacement for a source or sink that the program does not have.
// Otherwise the test would run with the real one.
func (e *Env) checkReplaced() error {
	for _, kind := range []metapb.OperatorKind{metapb.OperatorKind_OPERATOR_KIND_SOURCE, metapb.OperatorKind_OPERATOR_KIND_SINK} {
		name := strings.ToLower(strings.TrimPrefix(kind.String(), "OPERATOR_KIND_"))
		var uids []string
		for _, op := range e.plan.Operators {
			if op.Kind == kind {
				uids = append(uids, strconv.Quote(op.Uid))
			}
		}
		for _, uid := range slices.Sorted(maps.Keys(e.standIns(kind))) {
			if !slices.Contains(uids, strconv.Quote(uid)) {
				return fmt.Errorf("the program has no %s %q to replace; it has %s", name, uid, cmp.Or(strings.Join(uids, ", "), "none"))
			}
		}
	}
	return nil
}
