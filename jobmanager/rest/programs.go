package rest

import (
	"context"
	"encoding/hex"
	"io"
	"net/http"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/job"
)

// Programs is the part of Cluster that manages stored programs: uploaded binaries, and the binaries
// of jobs that are started again or upgraded.
type Programs interface {
	// Upload reads a job binary from r, and stores it if the function check returns no error. check
	// receives the binary and its SHA-256, and returns the import path of the main package.
	Upload(ctx context.Context, name string, r io.Reader,
		check func(content io.ReaderAt, sum []byte) (pkg string, err error)) (api.Upload, error)
	// Uploads returns all uploaded binaries, newest first.
	Uploads(ctx context.Context) ([]api.Upload, error)
	DeleteUpload(ctx context.Context, id string) error
	// PlanUpload runs an uploaded program on a TaskManager to obtain its plan. The plan is returned
	// as an api.Job that describes only the vertices.
	PlanUpload(ctx context.Context, id string, r api.ProgramRun) (*api.Job, error)
	// RunUpload obtains the plan like PlanUpload and submits the job. When it returns, the job
	// appears in the list of jobs.
	RunUpload(ctx context.Context, id string, r api.ProgramRun) (api.Submitted, error)

	// BinaryOf returns the SHA-256 of a job's binary.
	BinaryOf(ctx context.Context, id job.ID) ([]byte, error)
	// StartAgain starts a new job in place of one that has ended. It returns api.ErrConflict if the
	// job has not ended.
	StartAgain(ctx context.Context, id job.ID, r api.StartRequest) (api.Submitted, error)

	// Upgrade starts to replace the program of a job, and returns once the request is persisted.
	Upgrade(ctx context.Context, id job.ID, r api.UpgradeRequest) (*api.Upgrade, error)
	// UpgradeStatus returns the status of the upgrade with the given trigger id, or
	// api.ErrNotFound.
	UpgradeStatus(ctx context.Context, trigger string) (*api.Upgrade, error)
	Lineages(ctx context.Context) (api.Lineages, error)
	// Uninstall removes the name that `weir upgrade --install` gave to a lineage (a chain of jobs
	// that continue each other). The newest job of the lineage must have ended.
	Uninstall(ctx context.Context, lineage string) error
}

func (s *Server) uploads(w http.ResponseWriter, r *http.Request) error {
	all, err := s.opts.Cluster.Uploads(r.Context())
	if err != nil {
		return err
	}
	list := api.Uploads{Uploads: []api.UploadedBinary{}}
	for _, u := range all {
		list.Uploads = append(list.Uploads, api.UploadedBinary{
			ID:         u.ID,
			Name:       u.Name,
			SHA256:     hex.EncodeToString(u.SHA256),
			Bytes:      u.Size,
			UploadedAt: u.UploadedAt,
			Package:    u.Package,
		})
	}
	return s.writeOK(w, r, list)
}

// startAgain serves POST /jobs/{id}/start.
func (s *Server) startAgain(w http.ResponseWriter, r *http.Request) error {
	id, q, err := s.readStart(w, r)
	if err != nil {
		return err
	}
	submitted, err := s.opts.Cluster.StartAgain(s.withAllowList(r), id, q)
	if err != nil {
		return err
	}
	s.writeJSON(w, r, http.StatusAccepted, submitted)
	return nil
}

// checkStart serves POST /jobs/{id}/start/check.
func (s *Server) checkStart(w http.ResponseWriter, r *http.Request) error {
	id, q, err := s.readStart(w, r)
	if err != nil {
		return err
	}
	c, err := s.opts.Cluster.CheckStart(s.withAllowList(r), id, q)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, c)
}

// readStart parses a request to start a job again, and checks the binary against the allow-list.
// Even a dry run needs this check, because it may execute the binary to obtain the job's plan.
func (s *Server) readStart(w http.ResponseWriter, r *http.Request) (id job.ID, q api.StartRequest, err error) {
	if id, err = jobID(r); err != nil {
		return id, q, err
	}
	if err := readJSON(r, &q); err != nil {
		return id, q, err
	}
	if q.Recovery == nil {
		return id, q, s.checkNextBinaryAllowed(w, r, id, q.Upload)
	}
	extendDeadline(w)
	if q.Upload == "" && q.Recovery.Replica != "" { // see withAllowList
		return id, q, nil
	}
	u, err := s.findUpload(r, q.Upload) // the cluster need not know the job
	if err != nil {
		return id, q, err
	}
	return id, q, s.checkBinaryAllowed(r, u.SHA256)
}

// withAllowList returns the context of a request for a start. A recovery may continue a job of this
// cluster, whose binary the request does not name.
func (s *Server) withAllowList(r *http.Request) context.Context {
	return identity.WithAllowList(r.Context(), func(sum []byte) error { return s.checkBinaryAllowed(r, sum) })
}

// checkNextBinaryAllowed checks that the allow-list permits the binary with which a job is to be
// started again or upgraded. That is the given upload or, if upload is "", the job's own binary. It
// also extends the request's deadline, because the cluster may have to execute the binary to obtain
// its plan.
func (s *Server) checkNextBinaryAllowed(w http.ResponseWriter, r *http.Request, id job.ID, upload string) error {
	binary, err := s.opts.Cluster.BinaryOf(r.Context(), id)
	if err != nil {
		return err
	}
	if upload != "" {
		u, err := s.findUpload(r, upload)
		if err != nil {
			return err
		}
		binary = u.SHA256
	}
	extendDeadline(w)
	return s.checkBinaryAllowed(r, binary)
}
