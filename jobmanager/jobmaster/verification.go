package jobmaster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
)

const (
	// openCost is the number of bytes that opening a file counts as, so that the rate limits the
	// requests for small files too.
	openCost = 64 << 10
	// unavailablePause is the pause after a file that could not be read. The next is unlikely to
	// fare better.
	unavailablePause = time.Second
)

// verifyFile reads a file of the newest checkpoint in the background, within the job's rate limit.
func (m *Master) verifyFile(f coordinator.VerifyFile) {
	m.loop.Go("verify file", func(ctx context.Context) event {
		pace := func(n int) {
			if rate := m.settings.VerifyRate; rate > 0 && !f.Urgent {
				loop.Pause(ctx, time.Duration(n)*time.Second/time.Duration(rate))
			}
		}
		pace(openCost)
		result := coordinator.FileVerified{Path: f.Path}
		damaged, err := submission.VerifyFile(ctx, m.store, f.File, pace)
		if err == nil && f.File.Base == "" {
			err = m.checkPath(ctx, f.File.Name)
		}
		if err != nil {
			result.Damaged, result.Problem = damaged, err.Error()
		}
		if err != nil && !damaged {
			loop.Pause(ctx, unavailablePause)
		}
		return send(result)
	})
}

// errMoved is the problem of a file that the open checkpoint folder has, but that a restore would not
// find at its path.
var errMoved = errors.New("the checkpoint folder has been moved or unmounted")

// checkPath returns an error if a restore would not find an object that has just been written or
// read through the open checkpoint folder.
func (m *Master) checkPath(ctx context.Context, name string) error {
	if !isMissing(m.CheckpointFolder(), name) {
		return nil
	}
	r, err := m.store.Open(ctx, name)
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("%s has been deleted", name)
	}
	if err == nil {
		_ = r.Close() // nothing was read
	}
	return errMoved
}

// isMissing reports whether folder is in a file system, and has no file with this name.
func isMissing(folder, name string) bool {
	path, err := objstore.LocalPath(folder)
	if err == nil {
		_, err = os.Stat(filepath.Join(path, name))
	}
	return errors.Is(err, fs.ErrNotExist)
}

// checkFolder checks in the background whether the checkpoint folder, which is local, exists.
func (m *Master) checkFolder(f coordinator.CheckFolder) {
	path, moved := m.localFolder(), m.folderMoved
	m.loop.Go("check folder", func(ctx context.Context) event {
		_, err := os.Stat(path)
		_, lost := os.Stat(fmt.Sprintf("%s/%v/%s", path, f.Newest, metapb.MetadataFile))
		result := coordinator.FolderChecked{
			CheckFolder: f, Missing: moved || errors.Is(err, fs.ErrNotExist), NewestMissing: lost != nil,
		}
		deletedSinceMove := false
		if moved {
			deletedSinceMove, _ = objstore.IsEmpty(ctx, m.store) // a folder that can't be listed may still exist
		}
		return func(m *Master) {
			if deletedSinceMove {
				m.folderMoved = false
			}
			m.core.Send(result)
		}
	})
}

func (m *Master) localFolder() string {
	path, _ := objstore.LocalPath(m.CheckpointFolder()) // see coordinator.Config.LocalFolder
	return path
}

// folderAlert says that the checkpoint folder is missing, and what the job's operator can do.
func (m *Master) folderAlert() string {
	const danger = ", so the job could not be restored. Do not cancel the job. "
	if m.folderMoved { // the job would not write to a new folder
		return errMoved.Error() + danger + "Put that same folder back at " + m.localFolder()
	}
	return "the checkpoint folder is missing" + danger + "Mount its file system, or " +
		advice.CreateCheckpointFolder(m.localFolder()).String()
}

func (m *Master) repair(f coordinator.Repair) {
	order, _ := m.destinations(f.To)
	for _, k := range order {
		m.toSubtasks(k.taskManager, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Repair{Repair: &weirpb.RepairRuns{
			Incarnation: uint64(k.incarnation), Runs: f.Runs,
		}}})
	}
}

// recordVerdict adds a result of the verification to the job's events and to the log.
func (m *Master) recordVerdict(f coordinator.Verdict) {
	var e api.Event
	level := slog.LevelWarn
	switch f.Kind {
	case coordinator.ProvedWhole:
		s := m.coord.Integrity()
		level, e = slog.LevelInfo, api.Event{
			Type: api.EventCheckpointVerified, Checkpoint: s.CheckpointId, Bytes: s.Bytes,
			DurationMS: s.ProvedAtMs - s.SinceMs, Text: fmt.Sprintf("whole; files read: %d", s.Files),
		}
	case coordinator.FoundDamaged:
		d := m.damagedFile(f.Files[0])
		e = api.Event{Type: api.EventFileDamaged, Checkpoint: d.Checkpoint, Text: d.Path + ": " + d.Problem}
	case coordinator.Repaired:
		d := m.damagedFile(f.Files[0])
		e = api.Event{Type: api.EventFileRepaired, Checkpoint: d.RepairedBy, Text: d.Path + andMore(len(f.Files))}
	case coordinator.NotRepaired:
		level, e = slog.LevelError, api.Event{Type: api.EventRepairFailed, Text: m.integrity().Alert}
	case coordinator.FolderMissing:
		level, e = slog.LevelError, api.Event{Type: api.EventRepairFailed, Text: m.folderAlert()}
	}
	m.logEvent(e)
	m.log.Log(context.Background(), level, "verification of the checkpoint", "event", e.Type, "detail", e.Text)
}

func andMore(files int) string {
	if files < 2 {
		return ""
	}
	return fmt.Sprintf(" (and %d more)", files-1)
}

// integrity returns the state of the verification as the REST API shows it, or nil if there is none.
func (m *Master) integrity() *api.Integrity {
	s := m.coord.Integrity()
	if s == nil && !m.coord.FolderMissing() {
		return nil
	}
	s = cmp.Or(s, &metapb.Integrity{})
	v := &api.Integrity{
		ProvedAt: timeOrNil(s.ProvedAtMs), Since: timeOrNil(s.SinceMs), Checkpoint: s.CheckpointId, Files: s.Files,
		Bytes: s.Bytes, RepairedFiles: s.RepairedFiles,
	}
	if m.coord.FolderMissing() {
		v.Alert = m.folderAlert()
	}
	v.FilesLeft, v.DamagedFiles, v.Problem = m.coord.Verifying()
	for _, d := range s.Damaged {
		v.Damaged = append(v.Damaged, m.damagedFile(d))
	}
	for _, d := range s.Repaired {
		v.Repaired = append(v.Repaired, m.damagedFile(d))
	}
	if s.Unrepaired != "" && v.Alert == "" {
		v.Alert = m.damageAlert(v.Damaged[0].Path+andMore(v.DamagedFiles), s.Unrepaired)
	}
	return v
}

// damageAlert says that the job has not repaired files, and what its operator can do.
func (m *Master) damageAlert(files, reason string) string {
	text := fmt.Sprintf("%s is damaged or missing, and the job can't write it again: %s. Do not cancel the job. "+
		"Put the file back from a backup", files, reason)
	p := m.coord.NewestWhole()
	if p == nil {
		text += ". Every retained checkpoint is affected; without the file, only a savepoint has all of the state"
	} else {
		text += fmt.Sprintf(". Checkpoint %d does not list it and is kept", p.CheckpointId)
	}
	switch {
	case reason == coordinator.NotAsked:
		text += ". As another way out, " + advice.FullCheckpoint(string(m.id)).String()
	case p != nil:
		text += ". As a last resort, " + advice.ReturnToWhole(string(m.id), p.CheckpointId, p.Path).String()
	default:
		text += ". When the job has ended, " + advice.VerifySnapshot("LAST").String()
	}
	return text
}

func (m *Master) damagedFile(d *metapb.DamagedFile) api.DamagedFile {
	path := d.Path
	if !strings.HasPrefix(path, "/") && !strings.Contains(path, "://") {
		path = m.CheckpointFolder() + "/" + path
	}
	return api.DamagedFile{
		Path: path, Operator: d.Operator, Problem: d.Problem, FoundAt: time.UnixMilli(d.FoundAtMs).UTC(),
		Checkpoint: d.CheckpointId, RepairedBy: d.RepairedBy, RepairedAt: timeOrNil(d.RepairedAtMs),
	}
}

func timeOrNil(ms int64) *time.Time {
	if ms == 0 {
		return nil
	}
	return new(time.UnixMilli(ms).UTC())
}

// integrityMetrics returns the figures of the verification, or nil if there are none.
func (m *Master) integrityMetrics() *stats.Integrity {
	v := m.integrity()
	if v == nil {
		return nil
	}
	s := &stats.Integrity{Damaged: v.DamagedFiles, Repaired: v.RepairedFiles}
	if m.coord.FolderMissing() {
		s.Damaged = max(s.Damaged, 1)
	}
	last := time.UnixMilli(m.core.Record().SubmittedAtMs)
	if v.ProvedAt != nil {
		s.ProvedAt, last = *v.ProvedAt, *v.ProvedAt
	}
	if m.coord.NewestMetadata() != nil && m.settings.Checkpoint.VerifyInterval > 0 {
		s.Overdue = max(0, m.loop.Now().Sub(last)-m.settings.Checkpoint.VerifyInterval)
	}
	return s
}
