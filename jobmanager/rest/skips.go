package rest

import (
	"context"
	"fmt"
	"net/http"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
)

// PoisonRecords is the part of Cluster that shows the record at which a job fails, and skips it.
// Keys, values and contents are users' data, so a route that returns them needs the right operate.
type PoisonRecords interface {
	// Poison returns the record that the job fails at, with users' data, or nil if none is named.
	Poison(ctx context.Context, id job.ID) (*api.PoisonRecord, error)
	// Skip persists that the job's lineage drops a record. by is the name of the sender's token.
	Skip(ctx context.Context, id job.ID, r api.SkipRequest, by string) (api.SkippedRecord, error)
	// Skips returns the skipped records of the job's lineage without users' data, oldest first.
	Skips(ctx context.Context, id job.ID) ([]api.SkippedRecord, error)
	// SkippedRecord returns one of them with users' data.
	SkippedRecord(ctx context.Context, id job.ID, record string) (api.SkippedRecord, error)
}

func (s *Server) poison(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	p, err := s.opts.Cluster.Poison(r.Context(), id)
	if err != nil {
		return err
	}
	if p == nil {
		return api.NewError(api.ErrNotFound, "NO_POISON_RECORD",
			fmt.Sprintf("job %s is not known to fail at a record", id), advice.Describe(string(id)).String())
	}
	return s.writeOK(w, r, p)
}

// skip serves POST /jobs/{id}/skips. The cluster adds the record's position to the audit log.
func (s *Server) skip(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	var q api.SkipRequest
	if err := readJSON(r, &q); err != nil {
		return err
	}
	skipped, err := s.opts.Cluster.Skip(r.Context(), id, q, principalOf(r).name)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, skipped)
}

func (s *Server) skips(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	all, err := s.opts.Cluster.Skips(r.Context(), id)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, api.SkippedRecords{Records: emptyNotNull(all)})
}

func (s *Server) skippedRecord(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	skipped, err := s.opts.Cluster.SkippedRecord(r.Context(), id, r.PathValue("record"))
	if err != nil {
		return err
	}
	return s.writeOK(w, r, skipped)
}
