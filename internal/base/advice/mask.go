package advice

import (
	"regexp"
	"strings"
)

// This file keeps a command from running with a mask in place of a value.

const (
	// Mask is shown in place of a password or a secret.
	Mask = "***"
	// maskNote ends the purpose of a hint whose command has a Mask. A name may also really have stars.
	maskNote = "(replace " + Mask + " where it hides a password or a secret)"
	// inPlaceOfMask ends a purpose that needs no maskNote.
	inPlaceOfMask = "in place of " + Mask
)

// withMaskNote returns the text before a command, and adds maskNote if the command needs it.
func withMaskNote(text, command string) string {
	if !strings.Contains(command, Mask) || strings.Contains(text, maskNote) || strings.HasSuffix(text, inPlaceOfMask) {
		return text
	}
	return strings.TrimSpace(text + " " + maskNote)
}

// printedCommand matches the rest of a line from the command of a hint on. The word weir may be a password, too.
var printedCommand = regexp.MustCompile(`(?m)^(.*?)` + beforeCommand + `((?:weir|-D|\*\*\*) .*)$`)

// GuardMasks returns a message in which secrets have just been replaced with Mask, with its hints made safe to
// paste. They say that the mask must be replaced, and quote it, because a shell would replace it with the names
// of files. Weir then refuses the command, since nothing has that name. A command of several steps becomes a
// comment, because one step could cancel a job before the next is refused.
func GuardMasks(message string) string {
	return printedCommand.ReplaceAllStringFunc(message, func(line string) string {
		parts := printedCommand.FindStringSubmatch(line)
		text, command := parts[1], parts[2]
		if !strings.Contains(command, Mask) {
			return line
		}
		command, steps := quoteMasks(command)
		if steps {
			command = "# " + command
		}
		return withMaskNote(text, command) + beforeCommand + command
	})
}

// quoteMasks quotes the stars that are outside of the quotes of exit.Quote. It also reports whether the command
// has several steps.
func quoteMasks(command string) (_ string, steps bool) {
	quoted := shellToken.ReplaceAllStringFunc(command, func(token string) string {
		switch token[0] {
		case '*':
			return "'" + token + "'"
		case ';', '&':
			steps = true
		}
		return token
	})
	return quoted, steps
}

// shellToken matches the three kinds of quoting that exit.Quote uses, stars, and the end of a step.
var shellToken = regexp.MustCompile(`\$'(?:[^'\\]|\\.)*'|'[^']*'|\\.|\*+|; |&& `)
