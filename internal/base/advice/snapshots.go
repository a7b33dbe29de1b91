package advice

import (
	"fmt"
	"strconv"
)

// StartFromChanged continues a job from a savepoint that an edit or an import has made of its
// snapshot.
func StartFromChanged(job, savepoint string) Hint {
	return Hint{Purpose: "when the job has ended, continue with", Command: weirOn("start", job, "-s", savepoint)}
}

// ImportTables makes a savepoint of an export. lost describes the key groups that the export lacks,
// or is empty.
func ImportTables(dir, lost string) Hint {
	h := Hint{Purpose: "make a savepoint of the export", Command: weir("snapshot", "import", pathOperand(dir), "TO")}
	if lost != "" {
		h.Loss = "this loses the keys of " + lost + ", unless you add their rows"
	}
	return h
}

// SkipDamaged makes an export or an edit leave out the key groups that can't be read. lost describes
// them.
func SkipDamaged(lost string) Hint {
	return Hint{Loss: "this loses all state of the keys of " + lost, Purpose: "to keep the other keys", Command: "--skip-damaged"}
}

// ShowKeyGroups shows the keys that a damaged snapshot has lost, as an older one has them.
func ShowKeyGroups(uid, groups string) Hint {
	return Hint{
		Purpose: "to see these keys in an older snapshot that is intact",
		Command: weirOn("snapshot state OLDER", uid, "--key-groups", groups),
	}
}

// MoveIntoLog moves a split whose position is not in its log to an offset that is. LAST is the
// snapshot that the job would start from.
func MoveIntoLog(uid, split string, offset int64) Hint {
	return Hint{
		Loss:    fmt.Sprintf("this leaves out the records before offset %d that the job has not read", offset),
		Purpose: "to continue there, edit the job's last snapshot",
		Command: weir("snapshot", "edit", "LAST", "TO", "--operator", uid, "--split", split, "--offset", strconv.FormatInt(offset, 10)),
	}
}

// VerifySnapshot shows which files of a snapshot are damaged, and how to save the rest.
func VerifySnapshot(path string) Hint {
	return Hint{Purpose: "to see what can be saved", Command: weir("snapshot", "verify", pathOperand(path))}
}

// Regroup moves the entries of a snapshot that are in a wrong key group. path may be LAST, for the
// snapshot that a job would start from.
func Regroup(path string) Hint {
	return Hint{
		Purpose: "to make the snapshot restorable, with a new folder for TO; a second value of a key is kept in a file beside it",
		Command: weir("snapshot", "edit", pathOperand(path), "TO", "--regroup"),
	}
}

// SetCombined sets an entry of a regrouped savepoint to the combination of its value and a displaced
// one. mapKey is empty unless the state is a map.
func SetCombined(path, uid, state, key, mapKey string) Hint {
	args := []string{"snapshot", "edit", pathOperand(path), "TO", "--operator", uid, "--state", state, "--key", key}
	if mapKey != "" {
		args = append(args, "--map-key", mapKey)
	}
	return Hint{Purpose: "to apply the first of them, with the two values combined as JSON", Command: weir(append(args, "--set", "JSON")...)}
}

// ExportWhole writes the keys of a damaged snapshot that can be read as tables.
func ExportWhole(path string) Hint {
	return Hint{
		Loss:    "this loses the keys whose state is damaged, and names their key groups",
		Purpose: "without a backup or an older snapshot that is intact",
		Command: weir("snapshot", "export", pathOperand(path), "TO", "--skip-damaged"),
	}
}
