package convert

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
)

// convertUnkeyed converts a split list, a union list or a broadcast state.
func (c *conversion) convertUnkeyed(t *transfer) error {
	var elements [][]byte
	var subtasks []int // of each element
	var s *encoders
	copies := &broadcast{}
	err := c.from.Entries(c.im.ctx, t.from, func(e *checkpoint.Entry) (err error) {
		if !c.countEntry(t) {
			return errEnough
		}
		s, err = c.writer(c.to).state(t.to.Name)
		if err == nil && t.from.Kind == checkpoint.Broadcast {
			err = c.addPairs(copies, s, e)
		} else if err == nil {
			b, misfit := s.values.Append(nil, c.value(e))
			c.im.table.collect(&s.problems, "", nil, misfit)
			elements, subtasks = append(elements, b), append(subtasks, e.Subtask)
		}
		if err != nil {
			t.problem, t.closed = err, true
			return errEnough
		}
		return nil
	})
	if err = c.scanError(err); err != nil || t.closed || t.entries == 0 {
		return err
	}
	w := c.writer(c.to)
	if t.from.Kind != checkpoint.Broadcast {
		if w.parallelism != c.from.Parallelism {
			subtasks = nil
		}
		t.problem = w.distribute(t.to.Name, elements, subtasks)
		return c.im.fatal
	}
	if differ := copies.compare(c.from.Parallelism - c.from.Finished); differ != "" && s.problems == nil && !c.im.trial {
		if !c.im.AllowNonRestored {
			t.problem = fmt.Errorf("%s, and Weir keeps one copy for all", differ)
			c.hint(advice.KeepOneBroadcastCopy())
			return nil
		}
		c.warn("operator %q, state %q: %s; all subtasks get that of subtask %d", c.name(), t.to.Name, differ, copies.firstSubtask)
	}
	for _, key := range slices.Sorted(maps.Keys(copies.first)) {
		elements = append(elements, []byte(copies.first[key]))
	}
	t.problem = w.entries(t.to.Name, elements)
	return c.im.fatal
}

// addPairs adds e to the copies of a broadcast state. e is one pair, or a whole copy that could not
// be decoded.
func (c *conversion) addPairs(copies *broadcast, s *encoders, e *checkpoint.Entry) (err error) {
	var pairs dynamic.Map
	_, whole := e.Value.(dynamic.Raw)
	e = c.decodeOwn(e)
	if raw, undecoded := e.Value.(dynamic.Raw); !whole {
		pairs = c.convertPairs(e, dynamic.Map{{Key: e.MapKey, Value: e.Value}})
	} else if !undecoded {
		pairs = c.convertPairs(e, e.Value.(dynamic.Map))
	} else if h := c.hooks[e.State.Name]; h != nil && h.old == nil {
		pairs, err = h.convertCopy(raw)
	} else {
		err = raw.Reason
	}
	c.im.table.collect(&s.problems, "", nil, err)
	for _, p := range pairs {
		// The schema is that of an operator.BroadcastEntry.
		entry, err := s.values.Append(nil, dynamic.Struct{Values: []any{dynamic.Key{Of: p.Key}, p.Value}})
		if err != nil && whole {
			c.im.table.collect(&s.problems, "", nil, err)
		} else if err != nil {
			c.im.table.collect(&s.problems, "key", e.MapKey, err)
		} else if err := copies.add(s.ValueSchema, e.Subtask, entry); err != nil && !c.im.trial {
			return err
		}
	}
	return nil
}

// convertPairs passes the pairs of e, which it changes, through the user's Convert and ConvertKeys.
func (c *conversion) convertPairs(e *checkpoint.Entry, pairs dynamic.Map) dynamic.Map {
	for i, p := range pairs {
		one := *e
		one.MapKey, one.Value = p.Key, p.Value
		pairs[i] = dynamic.Pair{Key: c.mapKey(&one), Value: c.value(&one)}
	}
	return pairs
}

// broadcast compares the copies of a broadcast state. Flink leaves it to the user's function to keep
// them equal, and restores them subtask by subtask. A copy maps encoded keys to encoded entries.
type broadcast struct {
	keys codec.Schema

	first, current map[string]string
	firstSubtask   int
	subtask        int    // of current
	count          int    // of the copies that are not empty
	differ         string // describes the first difference
}

// add adds an entry of a subtask, which is encoded with the schema s.
func (b *broadcast) add(s codec.Schema, subtask int, entry []byte) error {
	if b.keys == nil {
		l, err := layoutOfSchema(s)
		if err != nil {
			return err
		}
		if l.Kind != layout.Struct || len(l.Fields) != 2 {
			return fmt.Errorf("%s is not an entry of a broadcast state", l.Text)
		}
		b.keys = codec.NewSchema("key", 0, l.Fields[0].Type.Text)
	}
	_, n, err := b.keys.Show(entry)
	if err != nil {
		return err
	}
	if b.current == nil || subtask != b.subtask {
		b.endCopy()
		b.current, b.subtask = map[string]string{}, subtask
		b.count++
	}
	whole := string(entry)
	if _, twice := b.current[whole[:n]]; twice {
		return fmt.Errorf("two keys become equal, as %s: %s", shownKey(b.keys, entry), tellApart)
	}
	b.current[whole[:n]] = whole
	return nil
}

// endCopy compares the current copy with the first.
func (b *broadcast) endCopy() {
	if b.first == nil {
		b.first, b.firstSubtask = b.current, b.subtask
	} else if !maps.Equal(b.first, b.current) {
		b.differ = cmp.Or(b.differ, fmt.Sprintf("the copies of subtasks %d and %d differ", b.firstSubtask, b.subtask))
	}
}

// compare describes how the copies differ, or returns "" if they are equal. subtasks is the number
// of copies to expect.
func (b *broadcast) compare(subtasks int) string {
	if b.endCopy(); b.differ == "" && b.count < subtasks {
		return fmt.Sprintf("the copies of %d of its %d subtasks are empty", subtasks-b.count, subtasks)
	}
	return b.differ
}

// layoutOfSchema returns the layout that s describes.
func layoutOfSchema(s codec.Schema) (*layout.Type, error) {
	info, err := s.Parse()
	if err != nil {
		return nil, err
	}
	return layout.Parse(info.Description)
}
