package submission

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// A plan is identified by the SHA-256 of the bytes that its program wrote, and every worker must
// compute the same hash. The JobManager hashes those bytes once and stores the hash in the job's
// metadata. It never hashes a plan that it has re-encoded, because re-encoding can change the
// bytes: protobuf encodings can differ between releases, and unknown fields move to the end.

// DecodePlan sets s.Plan from the bytes that a program wrote, and remembers their hash.
func (s *Submission) DecodePlan(b []byte) error {
	plan := new(metapb.Plan)
	if err := proto.Unmarshal(b, plan); err != nil {
		return api.NewError(api.ErrInvalid, "BAD_PLAN", fmt.Sprintf("decode plan of %d bytes: %v", len(b), err))
	}
	sum := sha256.Sum256(b)
	s.Plan, s.planBytes, s.planSHA256 = plan, b, sum[:]
	return nil
}

// PlanSHA256 returns the hash that identifies the plan.
func (s *Submission) PlanSHA256() []byte {
	if s.planSHA256 != nil {
		return s.planSHA256
	}
	sum := job.PlanHash(s.Plan) // local mode: the plan was built in this process
	return sum[:]
}

// maxInlinePlan is the size above which a plan is stored as an object instead of in the job's HA
// metadata. etcd refuses requests over 1.5 MiB.
const maxInlinePlan = 1 << 20

// StorePlan moves a plan that exceeds maxInlinePlan out of rec and into the object store. rec is
// the job metadata that was built from s.
func (k *Submissions) StorePlan(s Submission, rec *metapb.JobRecord) error {
	b := s.planBytes
	if s.planSHA256 == nil { // local mode: the plan was built in this process
		b = job.PlanBytes(s.Plan)
	}
	if len(b) <= maxInlinePlan {
		return nil
	}
	if err := k.Objects.Put(bytes.NewReader(b), [sha256.Size]byte(rec.PlanSha256)); err != nil {
		return fmt.Errorf("store plan of job %s: %w", rec.JobId, err)
	}
	rec.Plan = nil
	return nil
}

// LoadPlan returns the plan of a persisted job.
func (k *Submissions) LoadPlan(rec *metapb.JobRecord) (*metapb.Plan, error) {
	var s Submission
	err := k.ReusePlan(&s, rec)
	return s.Plan, err
}

// ReusePlan sets the plan of s, and its hash, to those of a persisted job.
func (k *Submissions) ReusePlan(s *Submission, rec *metapb.JobRecord) error {
	if rec.Plan != nil {
		s.Plan, s.planBytes, s.planSHA256 = rec.Plan, nil, rec.PlanSha256
		return nil
	}
	f, size, err := k.Objects.Get(rec.PlanSha256)
	if err != nil {
		return fmt.Errorf("plan of job %s: %w", rec.JobId, err)
	}
	defer f.Close()
	b := make([]byte, size)
	if _, err := io.ReadFull(f, b); err != nil {
		return fmt.Errorf("read plan of job %s: %w", rec.JobId, err)
	}
	if sum := sha256.Sum256(b); !bytes.Equal(sum[:], rec.PlanSha256) {
		return fmt.Errorf("the stored plan of job %s has digest %x, not %x: it was changed", rec.JobId, sum,
			rec.PlanSha256)
	}
	return s.DecodePlan(b)
}
