package submission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend/objstore"
)

// SnapshotSource is the snapshot from which a job was started: a savepoint, or a checkpoint of
// another job. The restore mode determines whether the user or the new job owns the snapshot. The
// job needs the snapshot until its checkpoint coordinator releases it.
type SnapshotSource struct {
	Path     string // absolute path of the folder that holds _metadata
	Metadata *metapb.CheckpointMetadata
	// Problem describes the damage that was found in the snapshot, if any. Such damage is
	// fatal, because the job has no older snapshot to fall back to.
	Problem string

	ID   string // id of the stored metadata, before uids are mapped
	Base string // base folder for the relative names of state files

	stored *metapb.CheckpointMetadata // Metadata before Embed, or nil
}

// ReadSnapshot reads the metadata of the snapshot at path and renames its operators according to
// uids.
func ReadSnapshot(ctx context.Context, path string, uids []*metapb.UIDMapping) (*SnapshotSource, error) {
	s, err := savepoint.Open(ctx, path)
	if err != nil {
		return nil, err
	}
	src := &SnapshotSource{
		Path: s.Folder(), ID: s.Metadata().ID(), Base: s.Base(), Metadata: proto.CloneOf(s.Metadata()),
	}
	if err := s.Close(); err != nil {
		return nil, err
	}
	if err := restore.MapUIDs(src.Metadata, uids); err != nil {
		return nil, err
	}
	return src, nil
}

// maxEmbedded is the size in bytes up to which Embed lets the metadata grow. It then still fits into
// a Deploy, together with the references to it.
const maxEmbedded = 240 << 20

// Embed reads the state of the plan's operators from its files into s.Metadata, for workers that have
// no access to the snapshot's folder. If the state is too large for that, they must read the files.
// Damage is recorded in s.Problem, so an error means that another attempt may succeed.
func (s *SnapshotSource) Embed(ctx context.Context, plan *metapb.Plan) error {
	var uids []string
	for _, op := range plan.Operators {
		uids = append(uids, op.Uid)
	}
	switch m, err := snapshot.Embed(ctx, s.Path, s.Metadata, uids, maxEmbedded); {
	case errors.Is(err, snapshot.ErrDamaged):
		s.Problem = err.Error()
	case err != nil:
		return err
	default:
		s.stored, s.Metadata = s.Metadata, m
	}
	return nil
}

// IgnoreInFlight removes the records in flight from s.Metadata. No job may start from s afterwards.
func (s *SnapshotSource) IgnoreInFlight() {
	for _, op := range s.Metadata.Operators {
		for _, subtask := range op.Subtasks {
			subtask.ChannelStates = nil
		}
	}
}

// CheckFiles returns an error if a file of the snapshot is missing or has the wrong size. This
// check is separate from Compare, because Compare also runs while an upgrade has paused the job,
// and listing folders would prolong the pause. The check is skipped if rec allows non-restored
// state, because dropping state is a way to repair such a snapshot.
func (s *SnapshotSource) CheckFiles(ctx context.Context, rec *metapb.JobRecord) error {
	if rec.AllowNonRestored {
		return nil
	}
	snapshot, err := savepoint.Open(ctx, s.Path)
	if err == nil {
		err = errors.Join(snapshot.CheckFiles(ctx), snapshot.Close())
	}
	if err != nil {
		return SnapshotError(err)
	}
	return nil
}

// AbsentOwned maps the uid of each operator that lacks task-owned files to the name of one. CheckFiles
// tolerates that in a checkpoint, because a sink deletes the files whose results it has published.
func (s *SnapshotSource) AbsentOwned(ctx context.Context) (map[string]string, error) {
	absent := map[string]string{}
	for _, op := range s.Metadata.Operators {
		for _, sub := range op.Subtasks {
			for _, f := range sub.Owned {
				found, err := hasObject(ctx, cmp.Or(f.BasePath, s.Base), cmp.Or(f.File, f.Name))
				if err != nil && !errors.Is(err, objstore.ErrNotFound) {
					return nil, SnapshotError(err)
				}
				if !found {
					absent[op.Uid] = f.Name
				}
			}
		}
	}
	return absent, nil
}

func hasObject(ctx context.Context, folder, name string) (bool, error) {
	store, err := objstore.OpenExisting(folder)
	if err != nil {
		return false, err
	}
	defer objstore.Close(store)
	for o, err := range store.List(ctx, name) {
		if err != nil || o.Name == name {
			return err == nil, err
		}
	}
	return false, nil
}

// SetAsOrigin stores s in rec as the snapshot that the job starts from.
func (s *SnapshotSource) SetAsOrigin(rec *metapb.JobRecord) {
	folders := map[string]bool{s.Path: true, s.Base: true}
	for folder := range cmp.Or(s.stored, s.Metadata).Files() {
		folders[cmp.Or(folder, s.Base)] = true
	}
	rec.RestoreFrom, rec.RestoreId, rec.RestoreFolders = s.Path, s.ID, slices.Sorted(maps.Keys(folders))
	m := s.Metadata
	rec.RestorePoint = &metapb.SnapshotPoint{
		JobId: m.JobId, CheckpointId: m.CheckpointId, TriggeredAtMs: m.TriggeredAtMs, JobName: m.JobName,
		MovedSources: m.MovedSources,
	}
	if m.ClusterId == "" {
		rec.RestorePoint.EditedPlanSha256 = m.PlanSha256
	}
}

// CheckOrigin returns an error if s is not the snapshot that a job was started from, according to
// the job's metadata rec.
func (s *SnapshotSource) CheckOrigin(rec *metapb.JobRecord) error {
	if rec.RestoreId != "" && rec.RestoreId != s.ID {
		return fmt.Errorf("%s %w", s.Path, errReplaced)
	}
	return nil
}

var errReplaced = errors.New("has been replaced with another snapshot")

// IsLost reports whether an error of ReadSnapshot or CheckOrigin means that the snapshot is gone or
// damaged, so that another attempt can't succeed until someone puts it back.
func IsLost(err error) bool {
	return slices.ContainsFunc([]error{
		savepoint.ErrNotFound, savepoint.ErrDamaged, savepoint.ErrForeign, restore.ErrIncompatible, errReplaced,
	}, func(cause error) bool { return errors.Is(err, cause) })
}

// Options returns the options for restoring a job from s. rec is the job's metadata.
func (s *SnapshotSource) Options(rec *metapb.JobRecord) restore.Options {
	return restore.Options{
		AllowNonRestored: rec.AllowNonRestored, Folder: s.Base, Foreign: true, Reload: Reloaded(rec), TypeOrder: TypeOrder(rec),
	}
}

// Reloaded returns the setting config.Reload of a job.
func Reloaded(rec *metapb.JobRecord) string { return storedSetting(rec, config.Reload.Key) }

// TypeOrder returns the setting config.TypeOrder of a job.
func TypeOrder(rec *metapb.JobRecord) string { return storedSetting(rec, config.TypeOrder.Key) }

func storedSetting(rec *metapb.JobRecord, key string) string {
	for _, kv := range rec.Config {
		if kv.Key == key {
			return kv.Value
		}
	}
	return ""
}

// Pointer describes s with the type that the HA store uses for a completed checkpoint, so that s
// can be handled like one of the job's own checkpoints.
func (s *SnapshotSource) Pointer() *metapb.CheckpointPointer {
	m := s.Metadata
	return &metapb.CheckpointPointer{
		CheckpointId: m.CheckpointId, Path: s.Path, Kind: m.Kind, CompletedAtMs: m.TriggeredAtMs + m.DurationMs,
		DurationMs: m.DurationMs,
	}
}

// restoreModes maps the API's names of the restore modes to their values.
var restoreModes = map[string]metapb.RestoreMode{
	"": metapb.RestoreMode_RESTORE_MODE_NO_CLAIM, api.RestoreNoClaim: metapb.RestoreMode_RESTORE_MODE_NO_CLAIM,
	api.RestoreClaim: metapb.RestoreMode_RESTORE_MODE_CLAIM, api.RestoreLegacy: metapb.RestoreMode_RESTORE_MODE_LEGACY,
}

// RestoreMode parses the name of a restore mode. The empty name means NO_CLAIM.
func RestoreMode(name string) (metapb.RestoreMode, error) {
	mode, known := restoreModes[name]
	if !known {
		return 0, api.NewError(api.ErrInvalid, "BAD_RESTORE_MODE",
			fmt.Sprintf("restore mode %q is not known; there are NO_CLAIM, CLAIM and LEGACY", name))
	}
	return mode, nil
}

// SnapshotError converts an error from reading a snapshot to an api.Error with the matching kind
// and code.
func SnapshotError(err error) *api.Error {
	for cause, converted := range map[error]*api.Error{
		savepoint.ErrNotFound:   api.NewError(api.ErrNotFound, "SNAPSHOT_NOT_FOUND", ""),
		savepoint.ErrDamaged:    api.NewError(api.ErrIncompatible, "SNAPSHOT_DAMAGED", ""),
		savepoint.ErrNewer:      api.NewError(api.ErrIncompatible, "SNAPSHOT_NEWER", ""),
		savepoint.ErrForeign:    api.NewError(api.ErrIncompatible, "SNAPSHOT_FOREIGN", ""),
		restore.ErrIncompatible: api.NewError(api.ErrIncompatible, "SNAPSHOT_INCOMPATIBLE", ""),
	} {
		if errors.Is(err, cause) {
			converted.Errors = []string{err.Error()}
			converted.Cause = err
			return converted
		}
	}
	unreadable := api.NewError(api.ErrInvalid, "SNAPSHOT_UNREADABLE", err.Error())
	unreadable.Cause = err
	return unreadable
}

// IsSourceDamaged reports whether Copier.Copy has failed because a file of the checkpoint is damaged
// or missing.
func IsSourceDamaged(err error) bool {
	return errors.As(err, new(*snapshot.Problem)) && errors.Is(snapshot.MarkDamage(err), savepoint.ErrDamaged)
}

// Copier writes the savepoints of all jobs of a JobManager within one budget of memory.
type Copier struct{ budget *snapshot.Budget }

// NewCopier returns a Copier with a budget of its own.
func NewCopier() Copier { return Copier{snapshot.NewBudget()} }

// Copy copies a completed checkpoint to a savepoint and returns the savepoint's size. It calls the
// callback see with its progress.
func (c Copier) Copy(
	ctx context.Context, from, to string, t metapb.SnapshotType, see func(done, all uint64),
) (uint64, error) {
	s, err := snapshot.Open(ctx, from)
	if err != nil {
		return 0, err
	}
	s.ReportProgress(see)
	at, err := snapshot.CopyWithin(ctx, s, to, t, c.budget)
	if err := errors.Join(err, s.Close()); err != nil {
		return 0, err
	}
	d, err := savepoint.Describe(ctx, at)
	return uint64(d.Bytes), err
}
