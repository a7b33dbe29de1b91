package poison

import "strings"

// RestOf precedes the name of a split in a position that stands for all records from there on. A
// source names such a position if it can't find the next record, as in a file that is cut off.
// NB: persisted in skips.
const RestOf = "the rest of "

// IsRest reports whether the split of a position begins with RestOf. A skip then loses any number of
// records, and stores none of them.
func IsRest(split string) bool { return strings.HasPrefix(split, RestOf) }
