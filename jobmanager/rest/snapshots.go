package rest

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"unicode"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/savepoint"
)

// Snapshots is the part of Cluster that inspects the savepoints and checkpoints from which jobs can
// be started.
type Snapshots interface {
	// Snapshots lists the snapshots. An unreadable snapshot is listed with the reason.
	Snapshots(ctx context.Context) (api.Snapshots, error)
	// ListsSnapshot reports whether path is in a location that the method Snapshots searches. It
	// does not access the path.
	ListsSnapshot(ctx context.Context, path string) (bool, error)
	DescribeSnapshot(ctx context.Context, path string) (savepoint.Description, error)
	DiffSnapshots(ctx context.Context, from, to string) (savepoint.Difference, error)
	// VerifySnapshot starts an operation that reads every byte of a snapshot.
	VerifySnapshot(ctx context.Context, r api.VerificationRequest) (trigger string, err error)
	// Verification returns the status of an operation that VerifySnapshot started.
	Verification(ctx context.Context, trigger string) (*api.Operation, error)
	// CheckStart is a dry run of StartAgain. It reports how the job's state would be restored if
	// the job ended now.
	CheckStart(ctx context.Context, id job.ID, r api.StartRequest) (api.StartCheck, error)
}

func (s *Server) snapshots(w http.ResponseWriter, r *http.Request) error {
	all, err := s.opts.Cluster.Snapshots(r.Context())
	if err != nil {
		return err
	}
	return s.writeOK(w, r, all)
}

// checkSnapshotAccess checks that path is a well-formed snapshot path and that the sender of r may
// read it. A token with the submit right may read any path; other tokens may only read the
// cluster's snapshot locations. Without this limit, they could probe any folder on the JobManager's
// host.
func (s *Server) checkSnapshotAccess(r *http.Request, path string) error {
	switch {
	case path == "":
		return api.NewError(api.ErrInvalid, "NO_SNAPSHOT", "the request names no snapshot", "GET /snapshots lists them")
	case strings.ContainsFunc(path, unicode.IsControl), !strings.HasPrefix(path, "/") && !strings.Contains(path, ":/"):
		return api.NewError(api.ErrInvalid, "BAD_PATH",
			fmt.Sprintf("%.300q is not the absolute path or the URL of a snapshot", path))
	}
	p := principalOf(r)
	if p == nil || p.right >= submit {
		return nil
	}
	listed, err := s.opts.Cluster.ListsSnapshot(r.Context(), path)
	if err != nil || listed {
		return err
	}
	return api.NewError(api.ErrDenied, rightTooLow,
		fmt.Sprintf("%s is not among the cluster's snapshots, so this needs the right %v; token %q has %v", path,
			submit, p.name, p.right))
}

func (s *Server) describeSnapshot(w http.ResponseWriter, r *http.Request) error {
	path := r.URL.Query().Get("path")
	if err := s.checkSnapshotAccess(r, path); err != nil {
		return err
	}
	d, err := s.opts.Cluster.DescribeSnapshot(r.Context(), path)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, d)
}

func (s *Server) diffSnapshots(w http.ResponseWriter, r *http.Request) error {
	from, to := r.URL.Query().Get("from"), r.URL.Query().Get("to")
	for _, path := range []string{from, to} {
		if err := s.checkSnapshotAccess(r, path); err != nil {
			return err
		}
	}
	d, err := s.opts.Cluster.DiffSnapshots(r.Context(), from, to)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, d)
}

func (s *Server) verifySnapshot(w http.ResponseWriter, r *http.Request) error {
	var q api.VerificationRequest
	if err := readJSON(r, &q); err != nil {
		return err
	}
	if err := s.checkSnapshotAccess(r, q.Path); err != nil {
		return err
	}
	trigger, err := s.opts.Cluster.VerifySnapshot(r.Context(), q)
	if err != nil {
		return err
	}
	s.writeJSON(w, r, http.StatusAccepted, api.Triggered{RequestID: trigger})
	return nil
}

func (s *Server) verification(w http.ResponseWriter, r *http.Request) error {
	o, err := s.opts.Cluster.Verification(r.Context(), r.PathValue("trigger"))
	if err != nil {
		return err
	}
	return s.writeOK(w, r, o)
}
