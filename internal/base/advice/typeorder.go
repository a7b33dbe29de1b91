package advice

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/base/exit"
)

// This file has both directions of the setting execution.state-recovery.type-order, and its hints.

// TypeOrderFlag is the beginning of the command of each hint in this file. The value follows.
const TypeOrderFlag = "-D execution.state-recovery.type-order="

// TypeOrder says which types the programs of a job have given a keyed state, oldest program first.
type TypeOrder struct {
	UID, State string
	// Types has the numbers of the state's types, which count from 1 in the order of their first use.
	Types []int
}

// notPlain matches the characters of a state's name that JoinUIDs does not expect in a uid.
var notPlain = regexp.MustCompile(`[\\\p{Cc}]`)

// JoinTypeOrders returns the value of the setting, such as "spent/total:1-2-1,seen/last:2". Names are
// escaped as in [JoinUIDs].
func JoinTypeOrders(orders ...TypeOrder) string {
	entries := make([]string, len(orders))
	for i, o := range orders {
		numbers := make([]string, len(o.Types))
		for n, t := range o.Types {
			numbers[n] = strconv.Itoa(t)
		}
		entries[i] = o.UID + "/" + notPlain.ReplaceAllStringFunc(o.State, escape) + ":" + strings.Join(numbers, "-")
	}
	return JoinUIDs(entries...)
}

// typeOrderEntry matches one entry of the setting. A uid has no slash.
var typeOrderEntry = regexp.MustCompile(`(?s)^([^/]+)/(.*):(\d{1,6}(?:-\d{1,6})*)$`)

// SplitTypeOrders is the inverse of [JoinTypeOrders].
func SplitTypeOrders(value string) (orders []TypeOrder, _ error) {
	for _, entry := range SplitUIDs(value) {
		parts := typeOrderEntry.FindStringSubmatch(entry)
		if parts == nil {
			return nil, fmt.Errorf("%q does not have the form UID/STATE:1-2-1", entry)
		}
		o := TypeOrder{UID: parts[1], State: parts[2]}
		for number := range strings.SplitSeq(parts[3], "-") {
			t, _ := strconv.Atoi(number) // typeOrderEntry has checked the digits
			o.Types = append(o.Types, t)
		}
		orders = append(orders, o)
	}
	return orders, nil
}

// ReplayTypes makes a refused start convert stored values program by program. dropped are the fields
// that one of these programs lacks.
func ReplayTypes(orders []TypeOrder, dropped ...string) Hint {
	h := Hint{
		Purpose: "if the programs had the types in this order (a rollback would be 1-2-1), repeat the command with",
		Command: TypeOrderFlag + exit.Quote(JoinTypeOrders(orders...)),
	}
	if len(dropped) > 0 {
		h.Loss = "this empties " + strings.Join(dropped, ", ") + " in values from before the program that dropped it"
	}
	return h
}

// ReadAsLastProgram makes a refused start convert stored values directly to the one type in each of orders.
func ReadAsLastProgram(orders []TypeOrder) Hint {
	return Hint{
		Purpose: "or, to continue with the values as the last program read them, if it had this type",
		Command: TypeOrderFlag + exit.Quote(JoinTypeOrders(orders...)),
	}
}
