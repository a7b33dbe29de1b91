package rest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/url"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/jobbinary"
	"github.com/weirstream/weir/jobmanager/rest/flink"
)

// This file implements Flink's routes below /jars, with job binaries in place of jar files.

// uploadFolder is the prefix of the file name in the response to an upload. Weir uses the same
// prefix as Flink, because many scripts search for it to extract the upload's id.
const uploadFolder = "/flink-web-upload/"

// programTimeout is the response timeout for requests that start a job's program. It covers
// fetching the binary and the 30 seconds that the program may run.
const programTimeout = 2 * time.Minute

// extendDeadline gives the current request programTimeout instead of responseTimeout.
func extendDeadline(w http.ResponseWriter) {
	ctl, deadline := http.NewResponseController(w), time.Now().Add(programTimeout)
	// The read deadline matters too, because net/http keeps reading in order to detect a
	// disconnect.
	ctl.SetReadDeadline(deadline)
	ctl.SetWriteDeadline(deadline)
}

func badUpload(format string, args ...any) error {
	return api.NewError(api.ErrInvalid, "BAD_UPLOAD", fmt.Sprintf("upload: "+format, args...),
		"curl -F jarfile=@BINARY http://HOST:PORT/jars/upload")
}

// upload serves POST /jars/upload. As in Flink, the file may have any field name.
func (s *Server) upload(w http.ResponseWriter, r *http.Request) error {
	parts, err := formParts(r)
	if err != nil {
		return badUpload("the body is not multipart/form-data: %v", err)
	}
	file, err := nextFile(parts)
	if err != nil {
		return err
	}
	if file == nil {
		return badUpload("the request has no file")
	}
	body := &uploadReader{r: &deadlineReader{r: file, c: http.NewResponseController(w)}}
	check := func(content io.ReaderAt, sum []byte) (string, error) {
		extendDeadline(w)
		switch another, err := nextFile(parts); {
		case err != nil:
			return "", err
		case another != nil:
			return "", badUpload("the request has more than one file")
		}
		if err := s.checkBinaryAllowed(r, sum); err != nil {
			return "", err
		}
		return checkProgram(content, file.FileName())
	}
	up, err := s.opts.Cluster.Upload(r.Context(), file.FileName(), body, check)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, map[string]string{"filename": uploadFolder + up.ID, "status": "success"})
}

// checkProgram checks that content is a job binary that this cluster's machines can run, and
// returns the import path of its main package.
func checkProgram(content io.ReaderAt, name string) (string, error) {
	pkg, err := jobbinary.Check(content, name, runtime.GOARCH)
	if exitErr := (*exit.Error)(nil); errors.As(err, &exitErr) {
		return "", api.NewError(api.ErrInvalid, exitErr.Code, exitErr.Error(), exitErr.Hints...)
	}
	return pkg, err
}

// nextFile returns the next part that is a file, or nil at the end of the form.
func nextFile(parts *multipart.Reader) (*multipart.Part, error) {
	for {
		p, err := parts.NextPart()
		switch {
		case errors.Is(err, io.EOF):
			return nil, nil
		case errors.As(err, new(*http.MaxBytesError)):
			return nil, err
		case err != nil:
			return nil, badUpload("it is not complete: %v", err)
		case p.FileName() != "":
			return p, nil
		}
	}
}

// uploadReader turns a read error during an upload into a BAD_UPLOAD error that tells how many
// bytes had arrived.
type uploadReader struct {
	r io.Reader
	n int64
}

// Read implements io.Reader.
func (u *uploadReader) Read(p []byte) (int, error) {
	n, err := u.r.Read(p)
	u.n += int64(n)
	if err != nil && err != io.EOF && !errors.As(err, new(*http.MaxBytesError)) {
		err = badUpload("interrupted after %d bytes: %v", u.n, err)
	}
	return n, err
}

type jarEntry struct {
	Name        string  `json:"name"`
	Description *string `json:"description"`
}

type jarFile struct {
	ID       string     `json:"id"`
	Name     string     `json:"name"`
	Uploaded int64      `json:"uploaded"`
	Entry    []jarEntry `json:"entry"` // the main package
}

func (s *Server) jars(w http.ResponseWriter, r *http.Request) error {
	all, err := s.opts.Cluster.Uploads(r.Context())
	if err != nil {
		return err
	}
	files := []jarFile{}
	for _, u := range all {
		files = append(files, jarFile{u.ID, u.Name, u.UploadedAt.UnixMilli(), []jarEntry{{Name: u.Package}}})
	}
	return s.writeOK(w, r, map[string]any{"address": s.scheme() + r.Host, "files": files})
}

// findUpload returns the upload with this id, and adds its digest to the audit log entry of r.
func (s *Server) findUpload(r *http.Request, id string) (api.Upload, error) {
	all, err := s.opts.Cluster.Uploads(r.Context())
	if err != nil {
		return api.Upload{}, err
	}
	for _, u := range all {
		if u.ID == id {
			auditBinary(r, u.SHA256)
			return u, nil
		}
	}
	return api.Upload{}, api.NewError(api.ErrNotFound, "UPLOAD_NOT_FOUND",
		fmt.Sprintf("no uploaded binary has the id %.300q", id), "GET /jars lists them")
}

func (s *Server) deleteJar(w http.ResponseWriter, r *http.Request) error {
	u, err := s.findUpload(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	if err := s.opts.Cluster.DeleteUpload(r.Context(), u.ID); err != nil {
		return err
	}
	return s.writeOK(w, r, struct{}{})
}

func (s *Server) runJar(w http.ResponseWriter, r *http.Request) error {
	submitted, err := s.runUpload(w, r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, map[string]string{"jobid": submitted.JobID})
}

// runApplication is runJar for Flink's application API. In Weir each job is its own application,
// and both have the same id.
func (s *Server) runApplication(w http.ResponseWriter, r *http.Request) error {
	submitted, err := s.runUpload(w, r)
	if err != nil {
		return err
	}
	s.writeJSON(w, r, http.StatusAccepted, map[string]string{"applicationid": submitted.JobID})
	return nil
}

func (s *Server) runUpload(w http.ResponseWriter, r *http.Request) (api.Submitted, error) {
	u, run, err := s.readRun(r)
	if err != nil {
		return api.Submitted{}, err
	}
	extendDeadline(w)
	return s.opts.Cluster.RunUpload(r.Context(), u.ID, run)
}

func (s *Server) planJar(w http.ResponseWriter, r *http.Request) error {
	u, run, err := s.readRun(r)
	if err != nil {
		return err
	}
	extendDeadline(w)
	j, err := s.opts.Cluster.PlanUpload(r.Context(), u.ID, run)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, flink.Plan(j, s.now()))
}

// readRun parses a request to run or plan an uploaded binary, and checks that the binary is
// allowed.
func (s *Server) readRun(r *http.Request) (u api.Upload, run api.ProgramRun, err error) {
	if u, err = s.findUpload(r, r.PathValue("id")); err != nil {
		return u, run, err
	}
	if err = s.checkBinaryAllowed(r, u.SHA256); err != nil {
		return u, run, err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return u, run, err
	}
	run, err = parseJarRun(body, r.URL.Query(), u.Package)
	return u, run, err
}

// jarRequest is the body of a request to run a program or to plan it.
type jarRequest struct {
	EntryClass            string            `json:"entryClass,omitempty"`
	ProgramArgs           string            `json:"programArgs,omitempty"`
	ProgramArgsList       []string          `json:"programArgsList,omitempty"`
	Parallelism           json.Number       `json:"parallelism,omitempty"` // Flink's dashboard sends a string
	JobID                 string            `json:"jobId,omitempty"`
	ApplicationID         string            `json:"applicationId,omitempty"`
	SavepointPath         string            `json:"savepointPath,omitempty"`
	AllowNonRestoredState *bool             `json:"allowNonRestoredState,omitempty"`
	RestoreMode           string            `json:"restoreMode,omitempty"`
	ClaimMode             string            `json:"claimMode,omitempty"`
	FlinkConfiguration    map[string]string `json:"flinkConfiguration,omitempty"`
}

// jarQuery maps the fields of a jarRequest to the equivalent query parameters. A query parameter is
// ignored if the body contains the field, even with the value null. This is needed for Flink's
// dashboard, which sends both a body and a query, and wrongly puts the program's arguments into the
// query parameter savepointPath.
var jarQuery = map[string]string{
	"entryClass":            "entry-class",
	"programArgs":           "program-args",
	"programArgsList":       "programArg",
	"parallelism":           "parallelism",
	"savepointPath":         "savepointPath",
	"allowNonRestoredState": "allowNonRestoredState",
}

// parseJarRun merges the body and the query of a run request, and validates the result. pkg is the
// main package of the program.
func parseJarRun(body []byte, query url.Values, pkg string) (run api.ProgramRun, err error) {
	fields := map[string]json.RawMessage{}
	if len(bytes.TrimSpace(body)) > 0 {
		if err := json.Unmarshal(body, &fields); err != nil {
			return run, badRun("the body is not what was expected: %v", err)
		}
	}
	for field, parameter := range jarQuery {
		if _, inBody := fields[field]; inBody || !query.Has(parameter) || query.Get(parameter) == "" {
			continue
		}
		var value any = query.Get(parameter)
		switch field {
		case "programArgsList":
			value = strings.Split(strings.Join(query[parameter], ","), ",")
		case "allowNonRestoredState":
			if value, err = strconv.ParseBool(query.Get(parameter)); err != nil {
				return run, badRun("%s=%.40q is neither true nor false", parameter, query.Get(parameter))
			}
		}
		if fields[field], err = json.Marshal(value); err != nil {
			return run, err
		}
	}
	all, err := json.Marshal(fields)
	var q jarRequest
	if err == nil {
		err = json.Unmarshal(all, &q)
	}
	if err != nil {
		return run, badRun("the body is not what was expected: %v", err)
	}
	return q.toProgramRun(pkg)
}

func badRun(format string, args ...any) error {
	return api.NewError(api.ErrInvalid, "BAD_REQUEST", fmt.Sprintf(format, args...))
}

// toProgramRun validates q and converts it. pkg is the main package of the program, which is the
// only valid entry class.
func (q *jarRequest) toProgramRun(pkg string) (run api.ProgramRun, err error) {
	run.Args, run.Settings = q.ProgramArgsList, map[string]string{}
	for key, value := range q.FlinkConfiguration {
		run.Settings[key] = value
	}
	if q.ProgramArgs != "" {
		if len(run.Args) > 0 {
			return run, badRun("the request has both programArgs and programArgsList; use programArgsList alone")
		}
		run.Args = splitArgs(q.ProgramArgs)
	}
	if q.EntryClass != "" && q.EntryClass != pkg {
		return run, badRun("the program has no class %.200q: a job binary has one entry, %s; leave entryClass out",
			q.EntryClass, pkg)
	}
	if q.Parallelism != "" {
		n, err := strconv.Atoi(q.Parallelism.String())
		if err != nil || n < 1 {
			return run, badRun("parallelism %.40q is not a positive integer", q.Parallelism)
		}
		run.Settings["parallelism.default"] = strconv.Itoa(n)
	}
	if run.ID = cmp.Or(q.JobID, q.ApplicationID); run.ID != "" {
		if err := job.ID(run.ID).Validate(); err != nil {
			return run, api.NewError(api.ErrInvalid, "BAD_JOB_ID", err.Error())
		}
	}
	if q.ApplicationID != "" && q.ApplicationID != run.ID {
		return run, badRun("a job is its own application, so applicationId and jobId can't differ")
	}
	// The fields count without savepointPath too, because a setting may have the path.
	run.Restore = api.Restore{Path: q.SavepointPath, Mode: strings.ToUpper(cmp.Or(q.ClaimMode, q.RestoreMode))}
	if allow := q.AllowNonRestoredState; allow != nil {
		if run.Restore.AllowNonRestored = *allow; !*allow { // api.Restore can't override a setting with false
			run.Settings["execution.state-recovery.ignore-unclaimed-state"] = "false"
		}
	}
	return run, nil
}

// argumentPattern matches one argument of a command line: a quoted string, or a word up to the next
// space.
var argumentPattern = regexp.MustCompile(`([^"']\S*|".+?"|'.+?')\s*`)

// splitArgs splits a command line into arguments as Flink does. Escapes are not supported, and all
// quotes are removed.
func splitArgs(text string) []string {
	var all []string
	for _, word := range argumentPattern.FindAllString(text, -1) {
		all = append(all, strings.NewReplacer(`"`, "", "'", "").Replace(strings.TrimSpace(word)))
	}
	return all
}
