package advice

import (
	"fmt"
	"strings"
)

// RebuildViews starts some operators of tables, and the sinks after them, without their state. reload is
// the AddReload that fills them again.
func RebuildViews(reload Hint, uids ...string) Hint {
	quoted := make([]string, len(uids))
	for i, uid := range uids {
		quoted[i] = fmt.Sprintf("%q", uid)
	}
	return Hint{
		Loss: "this drops the state of " + strings.Join(quoted, ", ") + ", and any records in flight to them",
		Purpose: "to fill them again, give each a new uid, empty the targets of the sinks among them, " +
			"and repeat the command with",
		Command: "-n " + reload.Command,
	}
}
