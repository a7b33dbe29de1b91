package api

import (
	"errors"
	"fmt"
	"io"

	"github.com/weirstream/weir/internal/base/advice"
)

// Submission is a job that a client submits.
type Submission struct {
	// ID is chosen by the client and becomes the id of the job: 32 lower-case hex digits.
	// Submitting the same id again returns the job that was accepted the first time.
	ID string
	// RandomID is true if the client has generated ID for this submission. Otherwise a job on another
	// cluster may have the same id, so this one gets a run id; see operator.Runtime.RunID.
	RandomID bool
	// Plan is the encoded metapb.Plan, including arguments and parameters, exactly as the program
	// wrote it.
	Plan []byte
	// Settings holds the validated settings from -D and -p. Aliases are replaced by the current
	// names.
	Settings map[string]string
	// Restore is the snapshot to start from. Its Path is "" if there is none.
	Restore Restore
	// ClientVersion is the version of the weir command.
	ClientVersion string
	// GOARCH is the architecture that the binary was built for.
	GOARCH string

	// Binary streams the job binary. If its size differs from BinarySize, the last Read returns
	// ErrInvalid. The JobManager verifies the digest, and discards a binary whose size or digest is
	// wrong.
	Binary       io.Reader
	BinarySize   int64
	BinarySHA256 [32]byte
}

// Kinds of errors. The JobManager either wraps one of them or returns an Error. Any other error is
// internal, and results in HTTP 500 and exit code 1.
var (
	// ErrInvalid means that the request is wrong, whatever the state of the cluster (400, exit code
	// 2).
	ErrInvalid = errors.New("invalid request")
	// ErrNotFound means that the job or other object does not exist (404, exit code 3).
	ErrNotFound = errors.New("not found")
	// ErrConflict means that the job's state does not allow the request (409, exit code 4).
	ErrConflict = errors.New("conflict")
	// ErrIncompatible means that the program can't use the snapshot (422, exit code 5).
	ErrIncompatible = errors.New("incompatible")
	// ErrUnavailable means that there is no leader, or that it has just lost its leadership. The
	// request should be retried (503, exit code 6).
	ErrUnavailable = errors.New("unavailable")
	// ErrDenied means that the token is missing or wrong (401, exit code 1).
	ErrDenied = errors.New("denied")
	// ErrTooLarge means that the request body exceeds the limit (413, exit code 2).
	ErrTooLarge = errors.New("too large")
)

// Error is the JSON body of an error response, with a message and hints for the user. The field
// "errors" is named as in Flink.
type Error struct {
	Errors []string `json:"errors"`         // description and reason, one line each
	Hints  []string `json:"hints"`          // commands or flags that help, one line each
	Code   string   `json:"code"`           // stable identifier, such as JOB_NOT_FOUND
	Kind   string   `json:"kind,omitempty"` // text of the error kind, such as ErrInvalid
	// Advice has the parts of each hint that contains a command.
	Advice []Hint `json:"advice,omitempty"`
	// Cause is the error that this one was made from, or nil. It is not sent to clients.
	Cause error `json:"-"`
	kind  error
}

// Hint is a command that helps, and what it costs.
type Hint struct {
	Loss    string `json:"loss,omitempty"`    // which data the command loses or repeats, if any
	Purpose string `json:"purpose,omitempty"` // what the command is for, or when to use it
	// Command is a line for a shell. Words in capitals, such as PROGRAM, are for the user to fill in.
	// If it begins with "-", it has flags to add to the command that was refused.
	Command string `json:"command"`
}

// NewError returns an Error with the given kind (such as ErrNotFound) and stable code.
func NewError(kind error, code, message string, hints ...string) *Error {
	e := &Error{Errors: []string{message}, Hints: hints, Code: code, Kind: kind.Error(), kind: kind}
	for _, line := range hints {
		if h, ok := advice.Parse(line); ok {
			e.Advice = append(e.Advice, Hint(h))
		}
	}
	return e
}

// Error implements error.
func (e *Error) Error() string {
	if len(e.Errors) == 0 {
		return fmt.Sprintf("error without a message (%s)", e.Code)
	}
	return e.Errors[0]
}

// Unwrap returns the error's kind, so that errors.Is matches it.
func (e *Error) Unwrap() error {
	if e.kind == nil {
		e.kind = MarkNamed(e.Kind)
	}
	return e.kind
}

var errorKinds = []error{ErrInvalid, ErrNotFound, ErrConflict, ErrIncompatible, ErrUnavailable, ErrDenied, ErrTooLarge}

// MarkNamed returns the error kind whose text is kind, or nil if there is none. It decodes the kind
// of an error that was sent as JSON or persisted in the HA store.
func MarkNamed(kind string) error {
	for _, m := range errorKinds {
		if m.Error() == kind {
			return m
		}
	}
	return nil
}

// MarkOf returns the error kind that err wraps, such as ErrNotFound, or nil if there is none.
func MarkOf(err error) error {
	for _, m := range errorKinds {
		if errors.Is(err, m) {
			return m
		}
	}
	return nil
}

// SubmissionHead is the first part of a submission. POST /jobs has a multipart/form-data body with
// the parts PartHead, PartPlan and PartBinary, in this order.
type SubmissionHead struct {
	ID            string            `json:"id"`
	RandomID      bool              `json:"random-id,omitempty"` // as in Submission
	Settings      map[string]string `json:"settings"`
	Restore       Restore           `json:"restore"`
	ClientVersion string            `json:"client-version"`
	GOARCH        string            `json:"goarch"`
	BinarySize    int64             `json:"binary-size"`
	BinarySHA256  string            `json:"binary-sha256"` // hex
}

// Names of the parts of a submission.
const (
	PartHead   = "head"
	PartPlan   = "plan"
	PartBinary = "binary"
)

// Submitted is the response to a submission. The field jobid is named as in Flink.
type Submitted struct {
	JobID    string   `json:"jobid"`
	Warnings []string `json:"warnings,omitempty"` // for the user, one line each
	// StartedFrom is the snapshot from which a job was started again. It is "" if the job started
	// without state.
	StartedFrom string `json:"started-from,omitempty"`
	// Existing is true if no job was started because JobID already exists: it either continues the
	// job named in the request, or is installed with the same revision.
	Existing bool `json:"existing,omitempty"`
	// RepeatedJobs has the ids of the newest jobs whose results the job publishes again.
	RepeatedJobs []string `json:"repeated-jobs,omitempty"`
	// Notices are facts about the start that are not faults, such as the folders that a recovery has changed.
	Notices []string `json:"notices,omitempty"`
	// KeptState is set if the job has dropped stored values.
	KeptState *KeptState `json:"kept-state,omitempty"`
}

// Restore describes the snapshot that a new job starts from.
type Restore struct {
	// Path is the path or URL of a savepoint or retained checkpoint. It may name the folder or its
	// _metadata file.
	Path string `json:"path,omitempty"`
	Mode string `json:"mode,omitempty"` // a restore mode; the default is RestoreNoClaim
	// AllowNonRestored drops state of operators that the job does not have. Without it such state
	// is an error.
	AllowNonRestored bool `json:"allow-non-restored-state,omitempty"`
	// MapUIDs renames operators of the snapshot: old uid to new uid.
	MapUIDs map[string]string `json:"map-uids,omitempty"`
}

// Restore modes, named as in Flink.
const (
	// RestoreNoClaim means that the user keeps owning the snapshot. The job's first checkpoint uses
	// none of its files, so the snapshot may be deleted once that checkpoint is complete.
	RestoreNoClaim = "NO_CLAIM"
	// RestoreClaim means that the job owns the snapshot and deletes it when it is no longer needed.
	RestoreClaim = "CLAIM"
	// RestoreLegacy means that the user keeps owning the snapshot, and must keep it as long as
	// checkpoints of the job use its files.
	RestoreLegacy = "LEGACY"
)
