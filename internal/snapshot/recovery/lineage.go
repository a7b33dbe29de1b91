package recovery

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// StateUnknown is the state of a lineage of which the replica does not tell whether it was running.
const StateUnknown = "UNKNOWN"

// ProgramMissing is the Problem of a lineage that can be started if the user brings its program.
const ProgramMissing = "the job's program is not in the replica"

// Lineage is what a replica has of one lineage. Its JSON form is the output of weir recover.
type Lineage struct {
	ID   string `json:"id"`
	Name string `json:"name"` // the install name, or else the name of the newest job
	Job  string `json:"job"`  // id of the newest job
	// State is RUNNING, the terminal state of the newest job, or StateUnknown.
	State string `json:"state"`

	// Snapshot is the newest whole snapshot. If it is "", the fields up to Params are not set.
	Snapshot    string    `json:"snapshot"`
	SnapshotJob string    `json:"snapshot-job,omitempty"` // id of the job that has taken it
	Checkpoint  uint64    `json:"checkpoint,omitempty"`
	TakenAt     time.Time `json:"taken-at,omitzero"`
	// Sinks has the uids of the sinks that publish results again after a start from Snapshot.
	Sinks        []string `json:"sinks,omitempty"`
	Program      string   `json:"program,omitempty"` // location of the binary
	Args         []string `json:"args,omitempty"`
	ArgsWithheld bool     `json:"args-withheld,omitempty"` // Args have *** in place of passwords
	Params       []string `json:"params,omitempty"`        // variables that a start must supply

	Problem    string       `json:"problem,omitempty"` // why the lineage can't be started
	Doubt      string       `json:"doubt,omitempty"`   // results that a start may lose
	Notes      []string     `json:"notes,omitempty"`
	PassedOver []PassedOver `json:"passed-over,omitempty"` // the first of the snapshots that can't be used

	root string       // of the replica
	jobs []*jobFolder // newest first
	by   *jobFolder   // the job whose program continues from Snapshot
	last *snapshot    // the newest readable snapshot of the newest job, whole or not; may be nil

	absorbed bool // savepoints of jobs that no manifest mentions are taken for the lineage's
}

// PassedOver is a snapshot that can't be used.
type PassedOver struct {
	Snapshot string `json:"snapshot"`
	Problem  string `json:"problem"`
}

// maxPassedOver limits Lineage.PassedOver. A replica that receives no deletions may have thousands.
const maxPassedOver = 20

func (l *Lineage) passOver(at, problem string) {
	if len(l.PassedOver) < maxPassedOver && !slices.ContainsFunc(l.PassedOver, func(p PassedOver) bool { return p.Snapshot == at }) {
		l.PassedOver = append(l.PassedOver, PassedOver{at, problem})
	}
}

func (l *Lineage) note(format string, args ...any) {
	l.Notes = append(l.Notes, fmt.Sprintf(format, args...))
}

// CopyProgram writes the lineage's binary to w.
func (l *Lineage) CopyProgram(ctx context.Context, w io.Writer) error {
	return read(ctx, objstore.Parent(l.Program), path.Base(l.Program), w)
}

// Request returns the request that starts a lineage without a Problem, and the id of the job to which it
// is sent. args replace the job's arguments unless they are nil. getenv looks up a variable of
// Env.Param. The caller adds the upload. The error is that of CheckSupplied; the other results are valid
// all the same, because the cluster may not need what is missing.
func (l *Lineage) Request(args []string, getenv func(string) (string, bool)) (job string, _ api.StartRequest, _ error) {
	m := l.by.manifest
	r := api.StartRequest{
		Args: args, Restore: api.Restore{Path: l.Snapshot, Mode: api.RestoreNoClaim},
		Recovery: &api.RecoveryRequest{
			Replica: l.root, Folder: l.by.path, NewestFolder: l.jobs[0].path, Params: map[string]string{},
		},
	}
	for _, name := range m.Params {
		if value, set := getenv(name); set {
			r.Recovery.Params[name] = value
		}
	}
	if l.SnapshotJob != l.by.id && l.SnapshotJob == originJob(m) {
		r.Restore.AllowNonRestored, r.Restore.MapUIDs = m.Job.AllowNonRestored, map[string]string{}
		for _, u := range m.Job.UidMap {
			r.Restore.MapUIDs[u.From] = u.To
		}
	}
	if e := CheckSupplied(m, args, r.Recovery.Params); e != nil {
		return l.by.id, r, e
	}
	return l.by.id, r, nil
}

// ArgumentsWithheld is the code of the error for a start that lacks the passwords in the job's arguments.
const ArgumentsWithheld = "ARGUMENTS_WITHHELD"

// UploadNeeded is the code of the error for a request without a program, if the cluster needs it.
const UploadNeeded = "UPLOAD_NEEDED"

// CheckSupplied returns an error if a start lacks something that the manifest m withholds.
func CheckSupplied(m *metapb.Manifest, args []string, params map[string]string) *api.Error {
	if m.ArgsWithheld && (args == nil || slices.Equal(args, m.Args)) {
		return api.NewError(api.ErrInvalid, ArgumentsWithheld,
			"the job's arguments seem to contain a password, which is not stored beside its checkpoints")
	}
	missing := slices.DeleteFunc(slices.Clone(m.Params), func(name string) bool {
		_, set := params[name]
		return set
	})
	if len(missing) > 0 {
		return api.NewError(api.ErrInvalid, "PARAMS_MISSING",
			"the program reads variables with Env.Param, whose values are not stored beside its checkpoints: "+exit.Quote(missing...),
			"set them in the environment, and run the command again")
	}
	return nil
}

// repeats says that sinks repeat the results of a span of time, which is given in ms.
func repeats(sinks []string, job string, from, to int64) string {
	quoted := make([]string, len(sinks))
	for i, uid := range sinks {
		quoted[i] = strconv.Quote(uid)
	}
	who := "sinks " + strings.Join(quoted, ", ") + " publish"
	if len(sinks) == 0 {
		who = "the sinks publish"
	} else if len(sinks) == 1 {
		who = "sink " + quoted[0] + " publishes"
	}
	end := "to " + formatTime(to)
	if formatTime(from) == formatTime(to) {
		end = "on"
	}
	return fmt.Sprintf("%s again what job %s published from %s %s", who, job, formatTime(from), end)
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateTime + " UTC") }
