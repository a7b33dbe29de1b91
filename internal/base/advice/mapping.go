package advice

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/exit"
)

// These hints are about stored state that does not fit a program.

// MapState gives the state of the operator old to the operator target. If within is the uid of an
// operator, old and target are states of that operator instead. lost are the fields that target
// lacks.
func MapState(within, old, target string, lost ...string) Hint {
	h := Hint{Purpose: fmt.Sprintf("keep the state of %q", old), Command: "--map-uid " + exit.Quote(Mapping(old, target))}
	if within != "" {
		h.Purpose = fmt.Sprintf("keep the state %q of %q", old, within)
		h.Command = "--map-state " + exit.Quote(Mapping(within+":"+old, target))
	}
	if len(lost) > 0 {
		h.Loss = "this loses the values of " + strings.Join(lost, ", ")
	}
	return h
}

// ChooseMapping is MapState where old is OLD or target is NEW, because several fit. choices says
// which.
func ChooseMapping(within, old, target, choices string, lost ...string) Hint {
	h := MapState(within, old, target, lost...)
	h.Purpose = "ambiguous, so choose with care: " + choices
	return h
}

// DropState drops the operators and states that the program does not have. what names them.
func DropState(what string) Hint {
	return Hint{Loss: "this loses " + what, Purpose: "drop what no operator takes", Command: "-n"}
}

// DropImportedFields lets an import drop the fields that the program does not have.
func DropImportedFields() Hint {
	return Hint{Loss: "this loses the values of the fields that the program does not have", Purpose: "drop them", Command: "-n"}
}

// DropInFlight drops records in flight for which the program has no input.
func DropInFlight(uid string) Hint {
	return Hint{Loss: fmt.Sprintf("this loses the records in flight to %q", uid), Purpose: "drop them", Command: "-n"}
}

// RenameOperator starts an operator without the state that it can't use.
func RenameOperator(uid string) Hint {
	return Hint{
		Loss:    fmt.Sprintf("a new uid loses the state of %q, and any records in flight to it", uid),
		Purpose: "to accept that, give the operator another uid, and drop its old state", Command: "-n",
	}
}

// RenameSource starts a source without the position that it can't use.
func RenameSource(uid string) Hint {
	return Hint{
		Loss:    fmt.Sprintf("a new uid loses the position of %q, which starts as in a new job and may repeat or skip records", uid),
		Purpose: "to accept that, give the source another uid, and drop its old state", Command: "-n",
	}
}

// RenameState starts an operator without one state that it can't use.
func RenameState(uid, state string) Hint {
	return Hint{
		Loss:    fmt.Sprintf("this loses the state %q of %q", state, uid),
		Purpose: "give the state another name, and drop the old one", Command: "-n",
	}
}

// AcceptValues starts a program that may read some stored fields wrongly.
func AcceptValues() Hint {
	return Hint{Loss: "this may put wrong values into these fields", Purpose: "or accept that", Command: "-n"}
}

// ShowOperator shows the entries of an operator in a snapshot, whose uid or id is to be filled in.
func ShowOperator(snapshot string) Hint {
	return Hint{Purpose: "to see all entries of one", Command: weir("snapshot", "state", pathOperand(snapshot), "OLD")}
}

// RunWritten starts a program from a savepoint that a command has written. program is empty if it
// is unknown, or has the program and its arguments.
func RunWritten(savepoint string, program ...string) Hint {
	if len(program) == 0 {
		program = []string{"PKG"}
	} else if len(program) > 1 {
		program = slices.Insert(slices.Clone(program), 1, "--")
	}
	return Hint{Purpose: "start it", Command: weir(append([]string{"run", "-s", savepoint}, program...)...)}
}
