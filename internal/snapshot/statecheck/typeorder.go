package statecheck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/statebackend"
)

// This file asks for the order of a state's types, which programs of 0.1 have not recorded.

// unordered is a state whose values depend on that order.
type unordered struct {
	likely  advice.TypeOrder // the order of first use, and then the type that is or seems to be current
	dropped []string         // the fields that this order empties
}

// checkOrder refuses a readable state if the values that the program gets depend on an order that neither the
// snapshot nor the user has given. AllowNonRestored does not accept that, because nothing needs to be lost.
func (c *checker) checkOrder(old *storedState, s *State, program codec.Schema) {
	for _, listed := range old.lists {
		h, err := statebackend.HistoryOf(listed, old.id, program)
		if err != nil {
			continue // compare has reported it
		}
		fields, dropped, undecided := h.Undecided(program)
		if !undecided {
			continue
		}
		s.Verdict, s.DroppedFields = Incompatible, nil
		s.Detail = "the snapshot does not record the order in which programs have used its types, which decides the values of " +
			cmp.Or(strings.Join(fields, ", "), "some fields")
		u := unordered{likely: advice.TypeOrder{UID: c.now.Uid, State: s.Name}, dropped: dropped}
		var types []string
		for i, stored := range h.Schemas {
			types = append(types, fmt.Sprintf("%d is %s", i+1, typeOf(stored.Schema)))
			u.likely.Types = append(u.likely.Types, i+1)
		}
		u.likely.Types = slices.Compact(append(u.likely.Types, slices.Index(h.Schemas, h.Current)+1))
		c.r.unordered = append(c.r.unordered, u)
		c.hint(advice.Remedy(fmt.Sprintf("of the types of state %q of operator %q, %s", s.Name, c.now.Uid, strings.Join(types, ", "))))
		return
	}
}

// adviseOrders adds the hints for all unordered states. They share one setting, whose present value is stated.
func (r *Report) adviseOrders(stated string) {
	if len(r.unordered) == 0 {
		return
	}
	replayed, _ := advice.SplitTypeOrders(stated) // Check has parsed it
	direct := slices.Clone(replayed)
	var dropped []string
	for _, u := range r.unordered {
		last := u.likely
		last.Types = last.Types[len(last.Types)-1:]
		replayed, direct, dropped = append(replayed, u.likely), append(direct, last), appendNew(dropped, u.dropped...)
	}
	r.hint(advice.ReplayTypes(replayed, dropped...))
	r.hint(advice.ReadAsLastProgram(direct))
}
