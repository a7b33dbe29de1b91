package submission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Submission describes a job that a client wants to run.
type Submission struct {
	ID           job.ID       // chosen by the client to make retries idempotent; random if empty
	RunID        string       // see JobRecord.run_id
	Plan         *metapb.Plan // set directly in local mode, otherwise by DecodePlan or ReusePlan
	Args         []string
	BinarySHA256 []byte // key of the binary in Objects; nil in local mode
	Settings     map[string]string
	Restore      api.Restore // the snapshot to start from
	// Rescaled is the metadata of the job that this one continues, or nil. The new job inherits
	// that job's rescales.
	Rescaled *metapb.JobRecord
	// Changed is the subset of Settings that the user set explicitly. The others are inherited from
	// the job that this one continues.
	Changed map[string]string

	planBytes  []byte // the plan as the program encoded it; nil if it comes from HA metadata
	planSHA256 []byte // hash of the bytes that the program wrote
}

// Submissions validates submissions against the configuration of a cluster.
type Submissions struct {
	Settings map[string]string // the cluster's settings, which jobs inherit
	Version  string            // Weir version of the JobManager; "" accepts any program
	Storage  string            // high-availability.storageDir
	Objects  *Objects
	Stores   func(folder string) (objstore.Store, error) // opens checkpoint folders
	MaxSlots func() int                                  // slot count of the largest TaskManager; nil means 1
}

// Prepare validates a submission and returns the job's metadata and graph. It does not persist
// anything.
func (k *Submissions) Prepare(ctx context.Context, s Submission) (*metapb.JobRecord, *job.Graph, error) {
	if err := s.ID.Validate(); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if err := k.CheckVersion(s.Plan); err != nil {
		return nil, nil, err
	}
	chosen, err := SettingsOf(k.Settings, s.Plan, s.Settings, k.Storage)
	if err = cmp.Or(err, config.CheckContinued(s.Settings)); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if err := chosen.checkSchedule(); err != nil {
		return nil, nil, err
	}
	folders := []string{chosen.CheckpointDir}
	if s.planBytes != nil { // a rollback must start the old program even if it can't take savepoints
		folders = append(folders, chosen.SavepointDir)
	}
	if err := CheckStores(s.Plan, folders...); err != nil {
		return nil, nil, err
	}
	keepOrigins(chosen.Effective, s.Rescaled, s.Changed)
	rec := &metapb.JobRecord{
		JobId: string(s.ID), Name: cmp.Or(chosen.Setting(config.Name.Key), s.Plan.Name),
		PlanSha256: s.PlanSHA256(), Plan: s.Plan, BinarySha256: s.BinarySHA256,
		Config: chosen.Effective, SubmittedAtMs: time.Now().UnixMilli(), Parallelism: s.Rescaled.GetParallelism(),
		JobParallelism: s.Rescaled.GetJobParallelism(), RunId: s.RunID,
	}
	g, err := GraphOf(s.Plan, chosen.Parallelism, rec)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	// Check the checkpoint folder before the job is persisted. Otherwise a job with an unusable
	// folder would stay in the cluster without ever being able to start.
	if err := k.CheckWritable(ctx, chosen.CheckpointDir); err != nil {
		return nil, nil, api.NewError(api.ErrInvalid, "CHECKPOINT_DIR",
			fmt.Sprintf("%s %s can't be used: %v", config.CheckpointDir.Key, chosen.CheckpointDir, err),
			"-D "+config.CheckpointDir.Key+"=FOLDER, one that the JobManager and all TaskManagers can write")
	}
	return rec, g, nil
}

// ProgramTooOld is the code of the error for a program that must be built again.
const ProgramTooOld = "PROGRAM_TOO_OLD"

// CheckVersion refuses the program with this plan unless the cluster serves its version.
func (k *Submissions) CheckVersion(plan *metapb.Plan) error {
	err := weirpb.Serves(k.Version, plan.GetWeirVersion())
	if err == nil {
		return nil
	}
	text := "the cluster can't run the job's program: " + err.Error()
	build := "build the job with version " + k.Version + " of the module github.com/weirstream/weir"
	if errors.Is(err, weirpb.ErrTooOld) {
		return api.NewError(api.ErrIncompatible, ProgramTooOld, text, build)
	}
	return api.NewError(api.ErrIncompatible, "VERSION_MISMATCH", text, build, "or upgrade the cluster first")
}

// CheckWritable returns an error if snapshots can't be written below folder. The check creates the
// folder, so callers should pass a parent that many snapshots share. If they passed the folder of a
// single job or savepoint, it would be left behind when the request is refused.
func (k *Submissions) CheckWritable(ctx context.Context, folder string) error {
	store, err := k.Stores(folder)
	if err != nil {
		return err
	}
	return errors.Join(objstore.Probe(ctx, store), objstore.Close(store))
}

// Compare reads the snapshot in r, stores it in rec as the job's origin, and reports whether the
// program can restore its state. It returns a nil source if r names no snapshot.
func (k *Submissions) Compare(
	ctx context.Context, r api.Restore, rec *metapb.JobRecord, g *job.Graph,
) (*SnapshotSource, *statecheck.Report, error) {
	return k.compare(ctx, r, rec, g, false)
}

// CompareAligned is like Compare, but ignores in-flight records. Use it to predict whether a job
// could start from a later, aligned snapshot of the same state. No job may start from the returned
// SnapshotSource.
func (k *Submissions) CompareAligned(
	ctx context.Context, r api.Restore, rec *metapb.JobRecord, g *job.Graph,
) (*SnapshotSource, *statecheck.Report, error) {
	return k.compare(ctx, r, rec, g, true)
}

func (k *Submissions) compare(
	ctx context.Context, r api.Restore, rec *metapb.JobRecord, g *job.Graph, aligned bool,
) (*SnapshotSource, *statecheck.Report, error) {
	if r.Path == "" {
		if r.AllowNonRestored || len(r.MapUIDs) > 0 || r.Mode != "" {
			return nil, nil, api.NewError(api.ErrInvalid, "NO_SNAPSHOT",
				"a restore mode, --allowNonRestoredState and --map-uid need a snapshot to start from", "name one with -s")
		}
		return nil, nil, nil
	}
	var err error
	if rec.RestoreMode, err = RestoreMode(r.Mode); err != nil {
		return nil, nil, err
	}
	rec.AllowNonRestored = r.AllowNonRestored
	for _, from := range slices.Sorted(maps.Keys(r.MapUIDs)) {
		rec.UidMap = append(rec.UidMap, &metapb.UIDMapping{From: from, To: r.MapUIDs[from]})
	}
	src, err := ReadSnapshot(ctx, r.Path, rec.UidMap)
	if err != nil {
		return nil, nil, SnapshotError(err)
	}
	if aligned {
		src.IgnoreInFlight()
	}
	if err := k.checkDelivery(src, rec, g); err != nil {
		return nil, nil, err
	}
	src.SetAsOrigin(rec)
	if err := CheckStores(g.Plan, rec.RestoreFolders...); err != nil {
		return nil, nil, err
	}
	return src, statecheck.Check(src.Metadata, g.Plan, statecheck.Options{
		AllowNonRestored: r.AllowNonRestored, Graph: g, MapUIDs: r.MapUIDs, Reload: Reloaded(rec), TypeOrder: TypeOrder(rec),
	}), nil
}
