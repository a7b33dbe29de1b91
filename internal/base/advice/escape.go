package advice

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"
)

// This file has both directions of the two values in which names stand next to each other. A byte that would
// be taken for a separator is written as \xNN. The escape does not contain the separator, so an earlier
// release reads one unknown name, and never two names that may exist.

// JoinUIDs returns the value of the setting execution.state-recovery.reload for these uids. It escapes commas,
// and white space at the ends of a uid. A uid can't contain a backslash, so that needs no escape.
func JoinUIDs(uids ...string) string {
	escaped := make([]string, len(uids))
	for i, uid := range uids {
		before, inner, after := uid, strings.TrimSpace(uid), ""
		if inner != "" {
			before, after, _ = strings.Cut(uid, inner)
		}
		escaped[i] = escape(before) + strings.ReplaceAll(inner, ",", escape(",")) + escape(after)
	}
	return strings.Join(escaped, ",")
}

var escapedByte = regexp.MustCompile(`\\x[[:xdigit:]]{2}`)

// SplitUIDs is the inverse of [JoinUIDs]. It ignores white space around a uid.
func SplitUIDs(list string) (uids []string) {
	if list == "" {
		return nil
	}
	for uid := range strings.SplitSeq(list, ",") {
		uids = append(uids, escapedByte.ReplaceAllStringFunc(strings.TrimSpace(uid), unescape))
	}
	return uids
}

func escape(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		fmt.Fprintf(&b, `\x%02x`, c)
	}
	return b.String()
}

func unescape(match string) string {
	c, _ := hex.DecodeString(match[len(`\x`):]) // escapedByte has checked the digits
	return string(c)
}

// The names of states, and the uids of Flink, may contain backslashes. So a mapping has only these two
// escapes, and any other backslash stands for itself.
var (
	toMapping   = strings.NewReplacer("=", `\x3d`, `\x3d`, `\x5cx3d`, `\x5c`, `\x5cx5c`)
	fromMapping = strings.NewReplacer(`\x3d`, "=", `\x5c`, `\`)
)

// Mapping returns the value old=target of --map-uid or --map-state.
func Mapping(old, target string) string {
	return toMapping.Replace(old) + "=" + toMapping.Replace(target)
}

// MappedName returns the name that one side of a [Mapping] stands for.
func MappedName(side string) string { return fromMapping.Replace(side) }
