package aggregate

import (
	"slices"

	"github.com/weirstream/weir/statebackend/table"
)

// tree is a B+ tree in the state of the current key. It counts the values of one minimum or maximum.
// So the removal of an extreme takes logarithmic time, and a group need not fit into memory. Nodes are
// never merged, but are deleted when they are empty.
type tree struct {
	nodes  *table.Map[nodeKey, node]
	column int32
	lastID int64 // see node
}

// NB: these types are persisted.
type (
	nodeKey struct {
		Column int32
		ID     int64 // 0 for the root
	}
	node struct {
		Inner  bool
		Items  []item // sorted
		LastID int64  // of the root: the highest ID so far
	}
	// item is a value and the number of its rows. In an inner node, it is the lower bound and the ID of a
	// child. The bound of the first child does not count.
	item struct {
		Value value
		N     int64
	}
)

// maxItems is small, because each update decodes the nodes of a path.
const maxItems = 16

func (t *tree) read(id int64) node {
	n, _ := t.nodes.Get(nodeKey{t.column, id})
	return n
}

func (t *tree) write(id int64, n node) {
	if len(n.Items) == 0 {
		t.nodes.Delete(nodeKey{t.column, id})
	} else {
		t.nodes.Set(nodeKey{t.column, id}, n)
	}
}

// replace replaces a value, and returns the extreme, given the one before.
func (t *tree) replace(old, now, extreme nullable, largest bool) nullable {
	if now.valid {
		first := t.count(now.value, 1)
		if first || now.compare(extreme.value) > 0 == largest {
			extreme = now
		}
	}
	if old.valid {
		t.count(old.value, -1)
	}
	if old == extreme {
		return t.extreme(largest)
	}
	return extreme
}

func (t *tree) extreme(largest bool) nullable {
	for n := t.read(0); len(n.Items) > 0; {
		outer := n.Items[0]
		if largest {
			outer = n.Items[len(n.Items)-1]
		}
		if !n.Inner {
			return nullable{outer.Value, true}
		}
		n = t.read(outer.N)
	}
	return nullable{}
}

// count changes the number of rows that have v, and reports whether the tree was empty.
func (t *tree) count(v value, by int64) (wasEmpty bool) {
	root := t.read(0)
	wasEmpty = len(root.Items) == 0
	t.lastID = root.LastID
	if !t.update(&root, v, by) && t.lastID == root.LastID {
		return wasEmpty
	}
	if len(root.Items) > maxItems {
		upper := t.split(&root, maxItems/2)
		lower := t.split(&root, 0)
		root = node{Inner: true, Items: []item{lower, upper}}
	}
	root.LastID = t.lastID
	t.write(0, root)
	return wasEmpty
}

// update is count for the subtree of n. It writes the descendants, and reports whether n has changed.
func (t *tree) update(n *node, v value, by int64) (changed bool) {
	if !n.Inner {
		n.updateLeaf(v, by)
		return true
	}
	i, found := search(n.Items[1:], v)
	if found {
		i++
	}
	id := n.Items[i].N
	child := t.read(id)
	if !t.update(&child, v, by) {
		return false
	}
	children := len(n.Items)
	switch {
	case len(child.Items) == 0:
		n.Items = slices.Delete(n.Items, i, i+1)
	case len(child.Items) > maxItems:
		n.Items = slices.Insert(n.Items, i+1, t.split(&child, maxItems/2))
	}
	t.write(id, child)
	return len(n.Items) != children
}

func (n *node) updateLeaf(v value, by int64) {
	i, found := search(n.Items, v)
	if !found {
		n.Items = slices.Insert(n.Items, i, item{Value: v})
	}
	n.Items[i].N += by
	if n.Items[i].N <= 0 {
		n.Items = slices.Delete(n.Items, i, i+1)
	}
}

// split moves the items of n from an index on to a new node, and returns the item for its parent.
func (t *tree) split(n *node, from int) item {
	t.lastID++
	moved := n.Items[from:]
	n.Items = n.Items[:from]
	t.write(t.lastID, node{Inner: n.Inner, Items: moved})
	return item{moved[0].Value, t.lastID}
}

func search(items []item, v value) (int, bool) {
	return slices.BinarySearchFunc(items, v, func(i item, v value) int { return i.Value.compare(v) })
}
