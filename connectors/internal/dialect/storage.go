package dialect

// MaxPartitions limits the partitions in a Layout, because each is counted in each transaction.
const MaxPartitions = 128

// Layout says how to count the rows of a table.
type Layout struct {
	Name        string // with the schema, however the program spells it; "" if it is not known
	Partitioned bool
	Parts       []Part
}

// Part is a table, or one of its partitions.
type Part struct {
	// Bounds is "" for the whole table. That of a partition changes when other keys belong to it.
	//
	// NB: its hash is persisted.
	Bounds string
	// From selects its rows, as the text after FROM.
	From string
}

// Hazards has what makes a table differ from what was committed to it, without an error.
type Hazards struct {
	// Unlogged has the tables and partitions that a crash empties, as a statement needs their names.
	Unlogged []string
	// DeleteBlockers describes what may keep a row from being deleted, such as "rule r".
	DeleteBlockers []string
}
