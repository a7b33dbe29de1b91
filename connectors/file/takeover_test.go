package file

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// sinkLineage runs the jobs of one sink, one after another.
type sinkLineage struct {
	*attempt
	t           *testing.T
	sink        func(dir string) *SinkOf[string]
	dir         string
	owned       checkpoints
	jobs        []string
	incarnation uint64
	id          stream.CheckpointID
	last        *snapshotOf
	warnings    missLog // of the newest attempt
}

func newSinkLineage(t *testing.T, dir string, sink func(string) *SinkOf[string]) *sinkLineage {
	l := &sinkLineage{t: t, sink: sink, dir: dir, owned: checkpoints{objstore.NewMemory(t.Name())}}
	l.nextJob()
	l.must(l.start(2))
	return l
}

func plainSink(dir string) *SinkOf[string] { return LineSink(dir) }

func (l *sinkLineage) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// nextJob chooses an id of decimal digits, which looks like the other numbers in a name.
func (l *sinkLineage) nextJob() { l.jobs = append(l.jobs, fmt.Sprintf("%012d%020d", len(l.jobs)+1, 0)) }

func (l *sinkLineage) onCopy(rt *operator.Runtime) {
	rt.OnCopy = true
	rt.Predecessors = l.jobs[:len(l.jobs)-1]
}

func inDrill(rt *operator.Runtime) {
	rt.OnCopy = true
	rt.Drill = true
}

// start begins an attempt from the last snapshot.
func (l *sinkLineage) start(p int, changes ...func(*operator.Runtime)) error {
	l.incarnation++
	l.warnings = nil
	l.attempt = makeSink(l.t, l.sink(l.dir), l.owned, l.jobs[len(l.jobs)-1], p, l.incarnation, l.last)
	for _, s := range l.setups {
		s.Runtime().Monitor = &l.warnings
		s.Runtime().Log = operator.PlanSetup("", operator.KeyInfo{}).Log()
		for _, change := range changes {
			change(s.Runtime())
		}
	}
	return l.open(l.last)
}

// snapshot completes a checkpoint without telling the sink. With stop, no results wait after it.
func (l *sinkLineage) snapshot(stop bool) {
	for _, s := range l.setups {
		s.Runtime().Stopping = stop
	}
	l.id++
	l.last = l.prepare(l.id)
}

// publish writes a line and publishes it.
func (l *sinkLineage) publish(line string) {
	l.write(0, line)
	l.snapshot(true)
	l.commit(l.id)
}

func (l *sinkLineage) check() string {
	l.t.Helper()
	lacks, err := makeSink(l.t, l.sink(l.dir), l.owned, testJob, 1, 1, l.last).writers[0].CheckTarget()
	l.must(err)
	return lacks
}

// folderImage has the contents of the files below a folder, by their relative paths.
type folderImage map[string]string

func (l *sinkLineage) image(dir string) folderImage {
	m := folderImage{}
	l.must(filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		m[path[len(dir)+1:]] = string(b)
		return err
	}))
	return m
}

func (l *sinkLineage) replicate(m folderImage, dir string) {
	l.must(os.RemoveAll(dir))
	l.must(os.MkdirAll(dir, 0o777))
	for name, content := range m {
		l.must(os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o777))
		l.must(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o666))
	}
}

// lines counts the whole lines of the published files.
func (m folderImage) lines() map[string]int {
	counts := map[string]int{}
	for name, content := range m {
		for line := range strings.Lines(content) {
			if line, ok := strings.CutSuffix(line, "\n"); ok && !strings.Contains("/"+name, "/.") {
				counts[line]++
			}
		}
	}
	return counts
}

// TestSinkOnCopies moves a lineage from replica to replica. The check and the job report a loss if and
// only if results of the snapshot are missing afterwards, and none of those is published twice.
func TestSinkOnCopies(t *testing.T) {
	first := func(line string) string { return "n=" + line[:1] }
	sinks := []func(string) *SinkOf[string]{
		plainSink,
		func(dir string) *SinkOf[string] { return LineSink(dir, Suffix(".txt")).In(first) },
		func(dir string) *SinkOf[string] { return LineSink(dir, RollInterval(time.Hour)).In(first) },
		func(dir string) *SinkOf[string] { return holding(dir, RollInterval(time.Hour)) },
	}
	for seed := range testsize.Seeds(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &copyModel{sinkLineage: newSinkLineage(t, t.TempDir(), sinks[seed%len(sinks)]), rnd: rand.New(rand.NewPCG(uint64(seed), 64))}
			for round := range 3 {
				m.recoverOn(m.replica(m.work(), round == 2))
			}
		})
	}
}

// copyModel is a lineage with the oracle of TestSinkOnCopies.
type copyModel struct {
	*sinkLineage
	rnd     *rand.Rand
	covered []string // the results of the last snapshot, without those whose loss was announced
}

func (m *copyModel) writeSome() (lines []string) {
	for range m.rnd.IntN(4) {
		line := fmt.Sprint(m.rnd.IntN(2), m.rnd.Uint64())
		m.write(m.rnd.IntN(len(m.writers)), line)
		lines = append(lines, line)
	}
	return lines
}

// work runs jobs at one site, and returns the history of its folder.
func (m *copyModel) work() (history []folderImage) {
	for range 6 {
		m.commit(m.id)
		history = append(history, m.image(m.dir))
		if m.last != nil && m.rnd.IntN(3) == 0 { // a failure, with a checkpoint that does not complete
			m.writeSome()
			m.prepare(m.id + 1)
			if m.rnd.IntN(2) == 0 {
				m.nextJob()
			}
			m.must(m.start(1 + m.rnd.IntN(3)))
		}
		m.covered = append(m.covered, m.writeSome()...)
		m.snapshot(m.rnd.IntN(3) == 0)
		history = append(history, m.image(m.dir))
	}
	if !m.writers[0].buffers() && m.rnd.IntN(2) == 0 { // the output is ahead; held results would repeat
		last := m.last
		m.writeSome()
		m.snapshot(m.rnd.IntN(2) == 0)
		history = append(history, m.image(m.dir))
		m.commit(m.id)
		history = append(history, m.image(m.dir))
		m.last = last
	}
	return history
}

// replica returns a copy of a folder. With torn, a published file may be incomplete too.
func (m *copyModel) replica(history []folderImage, torn bool) folderImage {
	end := len(history) - m.rnd.IntN(2)*m.rnd.IntN(6)
	copied := maps.Clone(history[end-1])
	if m.rnd.IntN(2) == 0 { // without deletions
		for _, image := range history[:end] {
			maps.Copy(copied, image)
		}
	}
	names := slices.Sorted(maps.Keys(copied))
	for range min(len(names), m.rnd.IntN(3)) {
		name := names[m.rnd.IntN(len(names))]
		if m.rnd.IntN(2) == 0 && (torn || filepath.Base(name)[0] == '.') {
			copied[name] = copied[name][:len(copied[name])/2]
		} else {
			delete(copied, name)
		}
	}
	return copied
}

func (m *copyModel) recoverOn(replica folderImage) {
	first := m.dir
	before := m.image(first)
	if m.rnd.IntN(2) == 0 {
		m.dir = m.t.TempDir()
	}
	m.replicate(replica, m.dir)
	lacks := m.check()
	if !maps.Equal(m.image(m.dir), replica) {
		m.t.Fatal("the check has changed the folder")
	}
	m.nextJob()
	for range 1 + m.rnd.IntN(2) {
		m.must(m.start(1+m.rnd.IntN(3), m.onCopy))
		if (lacks != "") != (len(m.warnings) > 0) {
			m.t.Fatalf("the check says %q, and the job %q", lacks, m.warnings)
		}
	}
	m.snapshot(true)
	m.commit(m.id)
	after := m.image(m.dir)
	counts := after.lines()
	all := len(m.covered)
	m.covered = slices.DeleteFunc(m.covered, func(line string) bool { return counts[line] == 0 })
	if lost := all - len(m.covered); (lost > 0) != (lacks != "") {
		m.t.Fatalf("%d results are lost, and the check says %q", lost, lacks)
	}
	if slices.ContainsFunc(m.covered, func(line string) bool { return counts[line] > 1 }) {
		m.t.Fatalf("results are published twice: %q", after)
	}
	for name := range after {
		if lacks == "" && filepath.Base(name)[0] == '.' {
			m.t.Errorf("%s is left", name)
		}
	}
	if again := m.check(); again != "" {
		m.t.Fatalf("the next recovery says %q", again)
	}
	if first != m.dir && !maps.Equal(m.image(first), before) {
		m.t.Fatal("the first site's folder has changed")
	}
}

// TestRecoverAgainFromOlder checks that a recovery keeps the short draft that an older snapshot needs.
func TestRecoverAgainFromOlder(t *testing.T) {
	l := newSinkLineage(t, t.TempDir(), func(dir string) *SinkOf[string] { return LineSink(dir, RollInterval(time.Hour)) })
	l.write(0, "a")
	l.snapshot(false)
	older := l.last
	replica := l.image(l.dir)
	l.publish("b")
	l.replicate(replica, l.dir)
	for i, from := range []*snapshotOf{l.last, older} {
		l.last = from
		l.nextJob()
		l.must(l.start(1, l.onCopy))
		if len(l.warnings) != 1-i {
			t.Errorf("recovery %d warns %q", i, l.warnings)
		}
	}
	lines, _ := finished(t, l.dir)
	same(t, lines, []string{"a"})
}

// TestLedgerAfterUpgrade checks which earlier files count after an upgrade.
func TestLedgerAfterUpgrade(t *testing.T) {
	for upgrade, want := range map[string]string{"new folder": "1 file ", "moved folder": "2 files ", "from a release": "2 files "} {
		l := newSinkLineage(t, t.TempDir(), plainSink)
		l.publish("a")
		l.snapshot(true)
		image := l.image(l.dir)
		switch upgrade {
		case "new folder":
			l.dir = t.TempDir()
		case "moved folder":
			l.dir = t.TempDir()
			l.replicate(image, l.dir)
		default:
			for _, s := range l.last.subtasks {
				s.OperatorStates = s.OperatorStates[:2]
			}
			l.must(l.start(1, l.onCopy))
			if len(l.warnings) != 1 || !strings.Contains(l.warnings[0], errNoLedger.Error()) {
				t.Errorf("a recovery without a ledger warns %q", l.warnings)
			}
		}
		l.nextJob()
		l.must(l.start(1))
		l.publish("b")
		l.snapshot(true)
		whole := l.check()
		l.dir = filepath.Join(l.dir, "absent")
		if empty := l.check(); whole != "" || !strings.HasPrefix(empty, want) {
			t.Errorf("%s: the folder lacks %q, and an empty one %q", upgrade, whole, empty)
		}
	}
}

// TestLedgerIsBounded finds one missing file after hundreds of attempts, in a folder that is ahead.
func TestLedgerIsBounded(t *testing.T) {
	var l ledger
	v := &inventory{wanted: func(series) bool { return true }, finished: finishedFiles{}}
	var names []string
	var now int64
	for attempt := range 400 {
		l.bound(oldTallies, now)
		limit := len(l.Tallies) + newTallies
		n := namer{owner: ownerOf("out-1", fmt.Sprintf("%012x", attempt/20)), incarnation: uint64(attempt)}
		for range 20 {
			now += 1000
			name := n.next()
			names = append(names, name)
			v.note(name, 10, 0)
			l.add(name, 10, now)
			l.shorten(limit, now)
		}
		if attempt%20 == 19 {
			v.note(n.next(), 10, 0) // after the snapshot that the next job continues
		}
	}
	if len(l.Tallies) > oldTallies+newTallies {
		t.Errorf("%d tallies", len(l.Tallies))
	}
	for i := 0; i < len(names); i += 399 {
		id, _ := identifyFile(names[i])
		v.finished.set(id, finishedFile{})
		a, err := newAudit(v, l.Tallies, nil, now)
		if at := int64(i+1) * 1000; err != nil || a.absent != 1 || at < a.from || at > a.to {
			t.Fatalf("without %s the folder lacks %q: %v", names[i], a.lacks(), err)
		}
		v.note(names[i], 10, 0)
	}
}

// TestSinkInDrill checks that a drill publishes no restored results, and refuses production's folders.
func TestSinkInDrill(t *testing.T) {
	for _, sink := range []func(string) *SinkOf[string]{
		plainSink,
		func(dir string) *SinkOf[string] { return LineSink(dir, RollInterval(time.Hour)) },
		func(dir string) *SinkOf[string] { return holding(dir, RollInterval(time.Hour)) },
	} {
		sites := t.TempDir()
		l := newSinkLineage(t, sites+"/out", sink)
		l.publish("published")
		l.write(1, "waiting")
		l.snapshot(false)
		l.replicate(l.image(l.dir), sites+"/replica")
		before := l.image(sites)
		link := t.TempDir() + "/link"
		l.must(os.Symlink(l.dir, link))
		l.nextJob()
		l.owned = checkpoints{objstore.NewMemory("drill")}
		if lacks := l.check(); strings.Contains(lacks, "waiting beside") != l.writers[0].buffers() {
			t.Errorf("without task-owned files the folder lacks %q", lacks)
		}
		for _, l.dir = range []string{sites + "/out/", sites + "/out/drill", sites + "/replica", link, link + "/drill"} {
			err := l.start(2, inDrill)
			if !operator.IsFatal(err) {
				t.Errorf("a drill in %s: %v", l.dir, err)
			}
			l.must(l.writers[0].Close())
		}
		l.dir = t.TempDir()
		l.must(l.start(3, inDrill))
		l.publish("drill")
		lines := l.image(l.dir).lines()
		delete(lines, head)
		if !maps.Equal(lines, map[string]int{"drill": 1}) || len(l.warnings) > 0 || !maps.Equal(l.image(sites), before) {
			t.Errorf("the drill has published %v, warned %q, and left %q", lines, l.warnings, l.image(sites))
		}
	}
}
