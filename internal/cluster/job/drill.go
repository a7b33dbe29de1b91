package job

import "strings"

// DrillPrefix begins the name of a job that weir recover --drill has started. The name is in the job's
// manifest and in each of its snapshots, so they are recognized whichever of them a replica has.
const DrillPrefix = "drill:"

// IsDrill reports whether a job's name is that of a drill, whose state must never be taken for production's.
func IsDrill(name string) bool { return strings.HasPrefix(name, DrillPrefix) }
