package api

import "time"

// EntryQuery selects entries of snapshots. Its fields are the query parameters operator, state, key
// and limit of the routes below. Those need the right operate, since they show users' data.
//
// Keys and values in the responses are strings that contain JSON, so that clients in JavaScript keep
// all digits of a number. A long one is cut and ends with "…".
type EntryQuery struct {
	Operator string // uid; "" for all operators
	State    string // name; "" for all states
	// Key is a key in the form of StateQuery.Key, or as the JSON that a response has for it.
	Key   string
	Limit int // the most changes, keys, or entries of a key to return; 0 for the default
}

// EntryPlace identifies an entry within the state of an operator.
type EntryPlace struct {
	State string `json:"state"`
	Key   string `json:"key,omitempty"` // "" for state that is not keyed
	// MapKey is the key within a map or a broadcast state, a window, or the split of a source.
	MapKey string     `json:"map-key,omitempty"`
	Time   *time.Time `json:"time,omitempty"` // of a timer, which has no value
}

// EntryChanges lists the entries in which two snapshots differ:
//
//	GET /snapshots/diff/entries?from=PATH&to=PATH[&operator=UID][&state=NAME][&key=KEY][&limit=N]
type EntryChanges struct {
	From    string        `json:"from"`
	To      string        `json:"to"`
	Changes []EntryChange `json:"changes"` // the first ones, by operator and key group
	// Added, Changed and Removed count all changes, also those that are not listed.
	Added   int64 `json:"added"`
	Changed int64 `json:"changed"`
	Removed int64 `json:"removed"`
	// Incomplete says why not all of the state was read, and what to do about it.
	Incomplete string `json:"incomplete,omitempty"`
}

// EntryChange is an entry that was added, changed or removed.
type EntryChange struct {
	Operator string `json:"operator"`
	Change   string `json:"change"` // added, changed or removed
	EntryPlace
	From string `json:"from,omitempty"` // the old value; of a list: all elements
	To   string `json:"to,omitempty"`
	// FromWritten and ToWritten are the times from which a TTL runs, if they have changed. Those of a
	// list belong to the last element whose time differs.
	FromWritten *time.Time `json:"from-written,omitempty"`
	ToWritten   *time.Time `json:"to-written,omitempty"`
}

// KeyHistory has the state of one key in each retained snapshot of a job's lineage, or in each
// snapshot below a folder:
//
//	GET /snapshots/history?job=ID&operator=UID&key=KEY[&state=NAME]
//	GET /snapshots/history?folder=PATH&operator=UID&key=KEY[&state=NAME]
type KeyHistory struct {
	Snapshots []KeyVersion `json:"snapshots"` // oldest first
	// Incomplete says why snapshots are missing, and what to do about it.
	Incomplete string `json:"incomplete,omitempty"`
}

// KeyVersion is the state of a key in one snapshot.
type KeyVersion struct {
	Path       string    `json:"path"`
	Type       string    `json:"type"` // as Snapshot.Type
	JobID      string    `json:"job-id"`
	Checkpoint uint64    `json:"checkpoint"`
	TakenAt    time.Time `json:"taken-at"`
	// Changed is true if the key's state differs from that in the readable snapshot before.
	Changed bool       `json:"changed"`
	Entries []KeyEntry `json:"entries"`           // empty if the key has no state
	More    int64      `json:"more,omitempty"`    // number of further entries that are not listed
	Problem string     `json:"problem,omitempty"` // why the key can't be read from this snapshot
	Cause   error      `json:"-"`                 // the error behind Problem; it is not sent to clients
}

// KeyEntry is a value, a list, an entry of a map, a window or a timer of a key.
type KeyEntry struct {
	EntryPlace
	Value string `json:"value,omitempty"`
}

// LargestKeys lists the keys with the most state in a snapshot:
//
//	GET /snapshots/largest?path=PATH[&operator=UID][&state=NAME][&limit=N]
type LargestKeys struct {
	Path string    `json:"path"`
	Keys []KeySize `json:"keys"` // largest first
	// Incomplete says why not all of the state was read, and what to do about it.
	Incomplete string `json:"incomplete,omitempty"`
}

// KeySize is the size of one key in one state.
type KeySize struct {
	Operator string `json:"operator"`
	State    string `json:"state"`
	Key      string `json:"key"`
	Bytes    int64  `json:"bytes"`   // of its encoded keys and values, before compression
	Entries  int64  `json:"entries"` // values, elements of lists and entries of maps
}
