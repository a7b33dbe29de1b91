package rest

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// Entries is the part of Cluster that the routes for keys and values need. The server reads the
// snapshots itself, so that job programs, which link a JobManager, don't link the code for that.
type Entries interface {
	// LineageSnapshots is Snapshots for those that the jobs of a job's lineage have taken, or were
	// started from.
	LineageSnapshots(ctx context.Context, id job.ID) (api.Snapshots, error)
}

// entryReader reads keys and values from snapshots, in limited time and with results of limited size.
type entryReader interface {
	diff(ctx context.Context, from, to string, q api.EntryQuery) (api.EntryChanges, error)
	// history reads the snapshots below folder or, if that is "", those in of.
	history(ctx context.Context, of api.Snapshots, folder string, q api.EntryQuery) (api.KeyHistory, error)
	largest(ctx context.Context, path string, q api.EntryQuery) (api.LargestKeys, error)
}

// These are the default and the highest value of api.EntryQuery.Limit.
const (
	defaultEntries = 100
	maxEntries     = 1000
)

// entryQuery returns the query in the URL of r, if its sender may read the snapshots at paths.
func (s *Server) entryQuery(r *http.Request, paths ...string) (api.EntryQuery, error) {
	v := r.URL.Query()
	q := api.EntryQuery{Operator: v.Get("operator"), State: v.Get("state"), Key: v.Get("key"), Limit: defaultEntries}
	if v.Has("limit") {
		var err error
		if q.Limit, err = strconv.Atoi(v.Get("limit")); err != nil || q.Limit < 1 || q.Limit > maxEntries {
			return q, api.NewError(api.ErrInvalid, "BAD_LIMIT",
				fmt.Sprintf("limit is %.40q, want a number from 1 to %d", v.Get("limit"), maxEntries))
		}
	}
	for _, path := range paths {
		if err := s.checkSnapshotAccess(r, path); err != nil {
			return q, err
		}
	}
	return q, nil
}

func (s *Server) diffEntries(w http.ResponseWriter, r *http.Request) error {
	from, to := r.URL.Query().Get("from"), r.URL.Query().Get("to")
	q, err := s.entryQuery(r, from, to)
	if err != nil {
		return err
	}
	changes, err := s.entries.diff(r.Context(), from, to, q)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, changes)
}

func (s *Server) keyHistory(w http.ResponseWriter, r *http.Request) error {
	q, err := s.entryQuery(r)
	if err != nil {
		return err
	}
	var of api.Snapshots
	folder := r.URL.Query().Get("folder")
	switch {
	case q.Operator == "" || q.Key == "":
		err = api.NewError(api.ErrInvalid, "NO_KEY", "the request needs the parameters operator and key")
	case r.URL.Query().Has("job") == (folder != ""):
		err = api.NewError(api.ErrInvalid, "NO_SNAPSHOT", "the request needs either the parameter job or folder")
	case folder != "":
		err = s.checkSnapshotAccess(r, folder)
	default:
		r.SetPathValue("id", r.URL.Query().Get("job")) // also for the audit log
		var id job.ID
		if id, err = jobID(r); err == nil {
			of, err = s.opts.Cluster.LineageSnapshots(r.Context(), id)
		}
	}
	if err != nil {
		return err
	}
	h, err := s.entries.history(r.Context(), of, folder, q)
	if err != nil {
		return err
	}
	for _, v := range h.Snapshots {
		if v.Cause != nil {
			s.opts.Cluster.ReadFailed(v.Cause)
		}
	}
	return s.writeOK(w, r, h)
}

func (s *Server) largestKeys(w http.ResponseWriter, r *http.Request) error {
	path := r.URL.Query().Get("path")
	q, err := s.entryQuery(r, path)
	if err != nil {
		return err
	}
	keys, err := s.entries.largest(r.Context(), path, q)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, keys)
}
