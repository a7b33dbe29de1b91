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
	at      time.Time // when verifyDue must run again; zero if only an event can advance the pass
	ended   bool      // the job had ended before the takeover, so nothing is verified

	// The following fields are set only during a pass.
	asked    []string        // trigger ids of the requests that wait for the end of the pass
	suspects map[string]bool // the files that may be damaged and are read first; see suspect.go
	// suspectedIn is the id of the checkpoint that was the newest when files were last marked as
	// suspect. While files are suspect, older checkpoints are not subsumed, because they may be the
	// only intact ones.
	suspectedIn uint64
	// stale is set if a file becomes suspect while it is being read. That read may have missed the
	// damage, so the file is read again even if it was found intact.
	stale  bool
	newest uint64                 // the id of the newest checkpoint
	files  map[string]*StoredFile // the files of that checkpoint, by path
	read   map[string]bool        // the files that were found intact
	// rounds is the number of rounds that the pass has begun. A pass has several rounds, because new
	// checkpoints add files while it runs. Each round takes the files of the newest checkpoint, leaves
	// out those that the pass has already read, and reads the rest; see fillQueue.
	rounds   int
	target   uint64                 // the checkpoint from which the current round has taken its files
	ofTarget map[string]*StoredFile // the files of the checkpoint in the field target
	queue    []string               // the files that this round has yet to read, sorted by path
	// again lists suspect, damaged and unreadable files. They are read before the files in the field
	// queue.
	again      []string
	reading    string            // the file of the VerifyFile in progress, or ""
	unreadable map[string]string // the error of each file that could not be read
	againAt    time.Time         // when damaged and unreadable files are next queued for a read

	// repairFrom is the id of the checkpoint that is expected to repair the known damage, or 0 if no
	// repair is expected. It is the first checkpoint that is triggered after the damage was found. If
	// that checkpoint leaves the damage unrepaired, repairFrom moves to a later one.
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
	// readAgainAfter is the delay before damaged and unreadable files are read again. Someone may
	// have put them back from a backup.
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
	if s := v.state; s.BeganAtMs != 0 {
		// If the persisted pass has found damage, it starts again from the first file. A repair writes
		// new files, whose paths may sort before NextFile. If the pass continued at NextFile, those files
		// would wrongly count as read.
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

// verifyDue begins, continues or ends a pass.
func (c *Coordinator) verifyDue(now time.Time, effects []Effect) []Effect {
	v, s := &c.verification, c.verification.state
	v.at = time.Time{}
	if !c.verifies() || c.phase == PhaseEnding && !c.Suspected() || c.newestUsable() == nil || v.reading != "" {
		return effects
	}
	switch {
	case s.BeganAtMs != 0:
	case len(v.asked) > 0:
		// Requests with CheckpointRequested.Verify are waiting for the end of a pass. That pass was
		// discarded when the job fell back to an older checkpoint, so a new pass begins.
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
		// The result names a checkpoint only if the pass has read all its files. The pass skips a file of
		// v.target if a newer checkpoint drops that file before it is read.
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

// takeNext chooses the next file to read, sets v.reading to its path, and reports whether there is
// such a file. Files in v.again go before those in v.queue. A file that the newest checkpoint no
// longer lists is skipped.
func (v *verification) takeNext() bool {
	for v.reading = ""; v.files[v.reading] == nil; {
		switch {
		case len(v.again) > 0:
			v.reading, v.again = v.again[0], v.again[1:]
		case len(v.queue) > 0 && v.read[v.queue[0]]: // the file was already read, as a suspect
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

// readAgain queues the damaged and unreadable files for another read. It also schedules a
// checkpoint to repair the damage in two cases: if a repair is still expected and no checkpoint is
// in progress, or if a pause in the repairs has ended.
//
// A pass does not end while any file is damaged or unreadable, so the pass may last very long.
// Meanwhile, a file that it has found intact may become damaged too. If the pass has no other files
// left to read, and has lasted for a whole Config.VerifyInterval, readAgain therefore queues
// nothing and begins a new pass.
func (c *Coordinator) readAgain(now time.Time) {
	v := &c.verification
	v.againAt = now.Add(c.readAgainDelay())
	if v.repairFrom != 0 && len(c.open) == 0 { // the last checkpoint has not repaired the files, so take another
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
