package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// verification is the state of the search for damaged files. The aim is to find a damaged file
// before a restore needs it, while the running subtasks can still write its content again. The
// coordinator reads the files of the newest checkpoint one at a time; reading all of them once is
// called a pass. A pass begins every Config.VerifyInterval, and when files are suspect
// (suspect.go). repair.go handles the damage that a pass finds.
//
// Many checkpoints may complete during one pass, and the files of subsumed checkpoints are deleted
// as usual. The pass therefore skips each file that the newest checkpoint no longer lists. If such
// a file was already being read, the result is ignored, because a regular deletion would look like
// damage.
//
// A pass does not end while any file is damaged or unreadable. When it ends, each file of the
// newest checkpoint has either been read intact, or been written since the pass began.
//
// The progress is persisted with each checkpoint, so that a new leader continues the pass.
type verification struct {
	state   *metapb.Integrity
	firstAt time.Time // when the job's first pass is due
	// The field at is the time at which verifyDue must run again. It is zero if the verification is
	// not waiting for a particular time.
	at    time.Time
	ended bool // the job had ended before the takeover, so nothing is verified

	// The following fields are set only during a pass.
	asked    []string        // trigger ids of the requests that wait for the end of the pass
	suspects map[string]bool // the files that may be damaged and are read first; see suspect.go
	// suspectedIn is the id of the checkpoint that was the newest when files were last marked as
	// suspect. While any file is suspect, the checkpoints with ids below suspectedIn are not subsumed,
	// because they may be the only intact ones.
	suspectedIn uint64
	// stale is set if a file becomes suspect while it is being read. That read may have missed the
	// damage, so the file is read again even if it was found intact.
	stale  bool
	newest uint64                 // the id of the newest checkpoint
	files  map[string]*StoredFile // the files of the newest checkpoint, by path
	read   map[string]bool        // the files that were found intact
	// rounds is the number of rounds that the pass has begun. A pass has several rounds, because new
	// checkpoints add files while it runs. Each round takes the files of the newest checkpoint, leaves
	// out those that the pass has already read, and reads the rest; see fillQueue.
	rounds   int
	target   uint64                 // id of the checkpoint whose files the current round reads
	ofTarget map[string]*StoredFile // all files of the current round's checkpoint (target), by path
	queue    []string               // the files that this round has yet to read, sorted by path
	// again lists suspect, damaged and unreadable files. They are read before the files in the field
	// queue.
	again      []string
	reading    string            // the path of the file that is being verified, or ""
	unreadable map[string]string // the error of each file that could not be read
	againAt    time.Time         // when damaged and unreadable files are next queued for a read

	// repairFrom is the id of the checkpoint that is expected to repair the known damage, or 0 if no
	// repair is expected. It is the first checkpoint that is triggered after the latest damage was
	// found. If that checkpoint leaves the damage unrepaired, repairFrom moves to a later one.
	repairFrom stream.CheckpointID
	repairs    int // number of checkpoints that have completed without repairing the damage
	failures   int // number of checkpoints that have failed during the repair
	relapses   int // how often this pass has found newly written files damaged
	// pausedUntil is the time until which repairs are paused, or zero if they are not. They are paused
	// when newly written files keep turning out damaged (maxRelapses). During the pause, the
	// coordinator does not ask the subtasks to write damaged runs again.
	pausedUntil time.Time
}

const (
	// firstPassAfter is the longest time from the submission of a job to its first verification pass.
	// Each upgrade submits a new job. If the first pass waited for a whole Config.VerifyInterval, a
	// job that is upgraded daily might never verify the files that it inherits.
	firstPassAfter = 10 * time.Minute
	// readAgainAfter is the delay before damaged and unreadable files are read again. They are read
	// again because someone may have restored them from a backup in the meantime.
	readAgainAfter = time.Minute
	// maxRounds limits the number of rounds in a pass. The first round reads the files of the newest
	// checkpoint. Each further round reads the files that newer checkpoints have added meanwhile.
	// Without the limit, a pass would never end if the job wrote files faster than the verification
	// reads them.
	maxRounds = 3
	// maxListed limits how many damaged files, and how many repaired ones, are persisted and shown.
	maxListed = 16
	// afterAll sorts after any path. As the value of Integrity.NextFile, it says that no file is left
	// in the queue of the pass.
	afterAll = "\U0010FFFF"
)

// resumeVerification continues the pass that an earlier leader has persisted. A pass reads files in
// the order of their paths, so the files before Integrity.NextFile count as read.
func (c *Coordinator) resumeVerification(now time.Time, e TookOver) {
	v := &c.verification
	v.ended = e.Ended
	v.firstAt = e.SubmittedAt.Add(min(c.config.VerifyInterval, firstPassAfter))
	proto.Merge(v.state, e.Integrity)
	n := len(c.completed)
	if n == 0 || c.completed[n-1].Metadata == nil {
		c.forgetVerification()
		return
	}
	if v.state.BeganAtMs == 0 && len(v.state.Damaged) > 0 { // only a pass knows the files that a repair needs
		v.state.BeganAtMs = now.UnixMilli()
	}
	if s := v.state; s.BeganAtMs != 0 {
		// Files whose paths sort before NextFile count as read. But a repair writes new files, which
		// nobody has read and whose paths may also sort before NextFile. So if the persisted pass has
		// found damage, start the pass again from the first file.
		if len(s.Damaged) > 0 || len(s.Repaired) > 0 && s.Repaired[0].RepairedAtMs >= s.BeganAtMs {
			v.begin(time.UnixMilli(s.BeganAtMs))
		}
		for path := range storedFiles(&c.completed[n-1]) { // the order does not matter
			v.read[path] = path < v.state.NextFile
		}
	}
	if v.state.Suspected {
		c.suspectAll(now)
	}
	if len(v.state.Damaged) > 0 && v.state.Unrepaired == "" {
		v.repairFrom = c.next
	}
}

// verifies reports whether the job is in a phase in which files are read and repaired.
func (c *Coordinator) verifies() bool {
	return c.phase >= PhaseStarting && c.phase <= PhaseEnding && !c.verification.ended
}

// readAgainDelay returns the delay before damaged and unreadable files are read again.
func (c *Coordinator) readAgainDelay() time.Duration {
	return min(readAgainAfter, cmp.Or(c.config.VerifyInterval, readAgainAfter))
}

// verifyDue does the verification work that is due. It begins a pass, requests the read of the
// pass's next file (VerifyFile), or ends the pass.
func (c *Coordinator) verifyDue(now time.Time, effects []Effect) []Effect {
	v, s := &c.verification, c.verification.state
	v.at = time.Time{}
	if !c.verifies() || c.phase == PhaseEnding && !c.Suspected() || c.newestUsable() == nil || v.reading != "" {
		return effects
	}
	switch {
	case s.BeganAtMs != 0:
	case len(v.asked) > 0:
		// No pass is in progress, but some requests still wait for the result of one
		// (CheckpointRequested.Verify). Their pass was discarded when the job fell back to an older
		// checkpoint. Begin a new pass for those requests.
		c.suspectAll(now)
	case c.config.VerifyInterval == 0:
		return effects
	default:
		due := v.firstAt
		if s.SinceMs != 0 {
			due = time.UnixMilli(s.SinceMs).Add(c.config.VerifyInterval)
		}
		if now.Before(due) {
			v.at = due
			return effects
		}
		v.begin(now)
	}
	effects = c.followNewest(now, effects)
	waits := len(s.Damaged) > 0 || len(v.unreadable) > 0
	if waits && len(v.again) == 0 && !now.Before(v.againAt) {
		c.readAgain(now)
	}
	for !v.takeNext() {
		switch {
		case v.rounds == 0, !waits && v.rounds < maxRounds:
			v.fillQueue()
		case waits:
			if v.at = v.againAt; s.Unrepaired != "" {
				effects = v.refuseAsked("a file is damaged or missing, and the job can't write it again: "+s.Unrepaired, effects)
			}
			return effects
		default:
			v.end(now)
			effects = append(effects, Verdict{Kind: ProvedWhole})
			for _, trigger := range v.asked {
				d := c.newestUsable()
				effects = append(effects, CheckpointTaken{TriggerID: trigger, Pointer: d.Pointer, Metadata: d.Metadata})
			}
			v.asked = nil
			return c.verifyDue(now, effects)
		}
	}
	v.stale = false
	return append(effects, VerifyFile{v.reading, v.files[v.reading], v.suspects[v.reading] || len(v.asked) > 0})
}

func (v *verification) begin(now time.Time) {
	s := v.state
	s.BeganAtMs, s.NextFile, s.FilesRead, s.BytesRead = now.UnixMilli(), "", 0, 0
	v.read, v.rounds, v.relapses = map[string]bool{}, 0, 0
}

func (v *verification) end(now time.Time) {
	s := v.state
	s.ProvedAtMs, s.SinceMs, s.BeganAtMs = now.UnixMilli(), s.BeganAtMs, 0
	s.CheckpointId, s.Files, s.Bytes = v.target, s.FilesRead, s.BytesRead
	for path := range v.ofTarget { // the order does not matter
		// s.CheckpointId may name the checkpoint v.target only if the pass has read all files of that
		// checkpoint. The pass may have skipped some, because it does not read a file that the newest
		// checkpoint no longer lists.
		if !v.read[path] {
			s.CheckpointId = 0
		}
	}
	v.newest, v.files, v.ofTarget, v.read = 0, nil, nil, nil
}

// fillQueue begins the next round of the pass. A round reads the files in v.queue. fillQueue takes
// the files of the newest checkpoint, leaves out those that the pass has already found intact, and
// queues the rest in the order of their paths.
func (v *verification) fillQueue() {
	v.queue = slices.DeleteFunc(slices.Sorted(maps.Keys(v.files)), func(path string) bool { return v.read[path] })
	v.target, v.ofTarget = v.newest, v.files
	v.rounds++
}

// takeNext chooses the next file to read, and sets v.reading to its path. It returns false if no
// file is left. Suspect, damaged and unreadable files (v.again) are chosen before the remaining
// files of the round (v.queue). A file that the newest checkpoint no longer lists is skipped.
func (v *verification) takeNext() bool {
	for v.reading = ""; v.files[v.reading] == nil; {
		switch {
		case len(v.again) > 0:
			v.reading, v.again = v.again[0], v.again[1:]
		case len(v.queue) > 0 && v.read[v.queue[0]]: // skip a file that was read out of turn
			v.queue = v.queue[1:]
		case len(v.queue) > 0:
			v.reading, v.queue = v.queue[0], v.queue[1:]
			v.state.NextFile = max(v.state.NextFile, v.reading)
		default:
			if v.reading = ""; v.rounds > 0 {
				v.state.NextFile = afterAll
			}
			return false
		}
	}
	return true
}

// readAgain retries the reads and the repair of bad files. It normally queues the damaged and
// unreadable files for another read. It also schedules a checkpoint to repair the damage, in two
// cases. In the first case, a repair is still expected, but no checkpoint is in progress. In the
// second, a pause in the repairs has ended.
//
// readAgain begins a new pass instead of queuing the files if the current pass has only those files
// left, and has lasted for a whole Config.VerifyInterval. A pass does not end while any file is
// damaged or unreadable. Without a new pass, later damage to the files that were found intact would
// go unnoticed.
func (c *Coordinator) readAgain(now time.Time) {
	v := &c.verification
	v.againAt = now.Add(c.readAgainDelay())
	// A repair is still expected, but no checkpoint is in progress that could do it. Setting
	// repairFrom to the next checkpoint id makes the coordinator trigger another checkpoint (see
	// repairDue).
	if v.repairFrom != 0 && len(c.open) == 0 {
		v.repairFrom = c.next
	}
	if !v.pausedUntil.IsZero() && !now.Before(v.pausedUntil) {
		v.repairFrom, v.repairs, v.pausedUntil = c.next, 0, time.Time{}
	}
	if every := c.config.VerifyInterval; every > 0 && v.rounds > 0 && len(v.queue) == 0 &&
		now.Sub(time.UnixMilli(v.state.BeganAtMs)) >= every {
		v.begin(now)
		return
	}
	v.again = slices.Sorted(maps.Keys(v.unreadable))
	for _, d := range v.state.Damaged {
		v.again = append(v.again, d.Path)
	}
}

// fileVerified handles the result of reading a file.
func (c *Coordinator) fileVerified(now time.Time, e FileVerified, effects []Effect) []Effect {
	v := &c.verification
	v.reading = ""
	f := v.files[e.Path]
	if f == nil || c.phase >= PhaseFinished {
		return effects
	}
	delete(v.unreadable, e.Path)
	if e.Problem != "" {
		v.againAt = now.Add(c.readAgainDelay())
	}
	switch {
	case e.Damaged:
		delete(v.suspects, e.Path)
		return c.damageFound(now, e, f.Operator, effects)
	case e.Problem != "":
		v.unreadable[e.Path] = e.Problem
		reason := "a file of the newest checkpoint can't be read: " + e.Problem
		if v.suspects[e.Path] {
			effects = c.withdrawStops(now, reason, effects)
		}
		return v.refuseAsked(reason, effects)
	case v.stale:
		if !slices.Contains(v.again, e.Path) {
			v.again = append(v.again, e.Path)
		}
		return effects
	}
	delete(v.suspects, e.Path)
	v.read[e.Path] = true
	v.state.FilesRead++
	for _, p := range f.Parts {
		v.state.BytesRead += p.Size
	}
	return v.repaired(now, 0, func(d *metapb.DamagedFile) bool { return d.Path == e.Path }, effects)
}

// Integrity returns the state of the verification, in the form in which it is persisted in the HA
// store. The result is nil if periodic verification is disabled, no pass is in progress, and none
// has ended.
//
// To keep the entry small, the result omits unreadable files, and lists at most maxListed damaged
// ones. A new leader must find the omitted files again. It continues the pass at the path NextFile,
// so NextFile is set back to the first omitted file.
func (c *Coordinator) Integrity() *metapb.Integrity {
	v := &c.verification
	if c.config.VerifyInterval == 0 && v.state.BeganAtMs == 0 && v.state.ProvedAtMs == 0 {
		return nil
	}
	s := proto.CloneOf(v.state)
	s.Suspected = len(v.suspects) > 0
	for path := range v.unreadable { // the order does not matter
		s.NextFile = min(s.NextFile, path)
	}
	n := min(len(s.Damaged), maxListed)
	for _, d := range s.Damaged[n:] {
		s.NextFile = min(s.NextFile, d.Path)
	}
	s.Damaged = s.Damaged[:n]
	return s
}

// Verifying returns the number of files that the pass in progress has yet to read, and the number
// of damaged files. If any file can't be read at present, problem is the error for one such file.
// Otherwise problem is "".
func (c *Coordinator) Verifying() (left, damaged int, problem string) {
	v := &c.verification
	if left = len(v.queue) + len(v.unreadable); v.reading != "" {
		left++
	}
	left = max(left, len(v.suspects))
	if len(v.unreadable) > 0 {
		problem = v.unreadable[slices.Min(slices.Collect(maps.Keys(v.unreadable)))]
	}
	return left, len(v.state.Damaged), problem
}
