package file

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/statebackend/objstore"
)

// surplus returns what the check of the last snapshot says.
func (l *sinkLineage) surplus(abandoned map[string]string) (lacks, surplus string) {
	l.t.Helper()
	w := makeSink(l.t, l.sink(l.dir), l.owned, testJob, 1, 1, l.last).writers[0]
	lacks, err := w.CheckTarget()
	l.must(err)
	surplus, err = w.DescribeSurplus(connector.Branches{Abandoned: abandoned})
	l.must(err)
	return lacks, surplus
}

// setAside runs the command of a warning twice, if it has one.
func (l *sinkLineage) setAside(warning string) {
	l.t.Helper()
	hint, ok := advice.Parse(warning)
	if !ok {
		return
	}
	out, err := exec.Command("sh", "-c", hint.Command+" && "+hint.Command).CombinedOutput()
	if err != nil || len(out) > 0 {
		l.t.Fatalf("%s: %v\n%s", hint.Command, err, out)
	}
}

// TestSurplus loses one site after the other, and runs the commands of the warnings. They never take
// out the only copy of a result. Unless the output has lacked results, each one is then there once.
func TestSurplus(t *testing.T) {
	first := func(line string) string { return "n=" + line[:1] }
	sinks := []func(string) *SinkOf[string]{
		plainSink,
		func(dir string) *SinkOf[string] { return LineSink(dir, Suffix(".it's [a]*")).In(first) },
		func(dir string) *SinkOf[string] { return LineSink(dir, RollInterval(time.Hour)) },
		func(dir string) *SinkOf[string] {
			return LineSink(dir, RollInterval(time.Hour), Suffix(".txt")).In(first)
		},
		func(dir string) *SinkOf[string] { return holding(dir, RollInterval(time.Hour)) },
	}
	for seed := range 45 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &sitesModel{
				sinkLineage: newSinkLineage(t, t.TempDir(), sinks[seed%len(sinks)]), rnd: rand.New(rand.NewPCG(uint64(seed), 87)),
				other: t.TempDir(), parents: map[string]string{}, lossy: seed%3 == 0,
			}
			for range 3 {
				m.move()
			}
		})
	}
}

// sitesModel is a lineage at two sites whose input is the numbers from 0 on.
type sitesModel struct {
	*sinkLineage
	rnd     *rand.Rand
	other   string            // the folder of the site that does not run the job
	next    int               // the position of the input
	parents map[string]string // the job that each job has continued
	lossy   bool              // replicas may lack results
	lacked  bool              // one has
}

func (m *sitesModel) job() string { return m.jobs[len(m.jobs)-1] }

func (m *sitesModel) continueJob(parent string) {
	m.nextJob()
	m.parents[m.job()] = parent
	if !m.writers[0].holds() { // the jobs share one folder for their batches, whose names have no job id
		m.incarnation = 0
	}
}

func (m *sitesModel) writeUpTo(end int) {
	for ; m.next < end; m.next++ {
		m.write(m.rnd.IntN(len(m.writers)), fmt.Sprint(m.next%2, m.next))
	}
}

// work takes checkpoints, with failures, upgrades and rescales between them.
func (m *sitesModel) work(checkpoints int) {
	for range checkpoints {
		if m.last != nil && m.rnd.IntN(3) == 0 {
			if m.rnd.IntN(2) == 0 {
				m.continueJob(m.job())
			}
			m.must(m.start(1 + m.rnd.IntN(3)))
		}
		m.commit(m.id)
		m.writeUpTo(m.next + m.rnd.IntN(5))
		m.snapshot(m.rnd.IntN(3) == 0)
	}
}

// abandoned returns connector.Branches.Abandoned for a snapshot of a job.
func (m *sitesModel) abandoned(job string) map[string]string {
	onTheWay := map[string]bool{}
	for ; job != ""; job = m.parents[job] {
		onTheWay[job] = true
	}
	all := map[string]string{}
	for _, other := range m.jobs {
		for at := other; !onTheWay[at]; at = m.parents[at] {
			all[other] = m.parents[at]
		}
	}
	return all
}

func (m *sitesModel) copyOwned() checkpoints {
	copied := checkpoints{objstore.NewMemory("copy")}
	for o, err := range m.owned.Memory.List(m.t.Context(), "") {
		m.must(err)
		b, err := objstore.Get(m.t.Context(), m.owned.Memory, o.Name, o.Size)
		m.must(err)
		m.must(copied.Put(m.t.Context(), o.Name, b))
	}
	return copied
}

// strangers returns files that are not the lineage's, and have names like those in a folder.
func (m *sitesModel) strangers(folder folderImage) folderImage {
	all := folderImage{"notes": "", "counts-ffffffffffff-9-0-9": "", "other-000000000001-9-0-9": ""}
	for _, name := range slices.Sorted(maps.Keys(folder)) {
		if m.rnd.IntN(20) == 0 && !strings.Contains("/"+name, "/.") {
			all[name+[]string{".bak", "-copy", "~"}[m.rnd.IntN(3)]] = ""
		}
	}
	return all
}

// move recovers the job at the other site. The first one may continue for a while after the snapshot.
func (m *sitesModel) move() {
	history := []folderImage{m.image(m.dir)}
	m.work(1 + m.rnd.IntN(4))
	from, position, author, owned := m.last, m.next, m.job(), m.copyOwned()
	history = append(history, m.image(m.dir))
	for range m.rnd.IntN(4) {
		m.work(1 + m.rnd.IntN(2))
		m.commit(m.id)
		history = append(history, m.image(m.dir))
	}
	copied := history[1+m.rnd.IntN(len(history)-1)]
	if m.lossy && m.rnd.IntN(2) == 0 {
		copied = history[0]
	}
	if !m.lossy || m.rnd.IntN(2) == 0 {
		m.owned = owned
	}
	end := m.next
	m.dir, m.other = m.other, m.dir
	m.last, m.id, m.next = from, from.id, position
	before := m.image(m.dir)
	maps.Copy(before, copied)
	strangers := m.strangers(before)
	maps.Copy(before, strangers)
	m.replicate(before, m.dir)

	lacks, warning := m.surplus(m.abandoned(author))
	if lacks != "" && !m.lossy {
		m.t.Fatalf("the folder lacks %s", lacks)
	}
	m.lacked = m.lacked || lacks != ""
	early := m.rnd.IntN(2) == 0
	if early {
		m.setAside(warning)
		if _, again := m.surplus(m.abandoned(author)); again != "" && !m.lacked {
			m.t.Fatalf("after %s\nthe folder has %s", warning, again)
		}
	}
	m.continueJob(author)
	m.must(m.start(1+m.rnd.IntN(3), m.onCopy))
	m.writeUpTo(end)
	m.snapshot(true)
	m.commit(m.id)
	if !early {
		m.setAside(warning)
	}
	m.checkFolder(before, strangers, warning)
}

func (m *sitesModel) checkFolder(before, strangers folderImage, warning string) {
	after := m.image(m.dir)
	counts := after.lines()
	for line := range before.lines() {
		if counts[line] == 0 && line != head {
			m.t.Fatalf("the only copy of %q is gone after %s", line, warning)
		}
	}
	for i := range m.next {
		if n := counts[fmt.Sprint(i%2, i)]; n != 1 && !m.lacked {
			m.t.Fatalf("%d is there %d times after %q:\n%q", i, n, warning, after)
		}
	}
	for name := range strangers {
		if _, ok := after[name]; !ok {
			m.t.Fatalf("%s is gone after %s", name, warning)
		}
	}
}

// TestSurplusSparesLackedFiles takes the way back to a folder with a file that the second site has
// lacked, and another one that is beyond the snapshot.
func TestSurplusSparesLackedFiles(t *testing.T) {
	l := newSinkLineage(t, t.TempDir(), plainSink)
	l.publish("lacked")
	l.snapshot(true)
	from, first := l.last, l.dir
	l.publish("repeated")
	l.last, l.dir = from, t.TempDir()
	l.nextJob()
	l.must(l.start(1, l.onCopy))
	l.publish("repeated")
	l.snapshot(true)

	both := l.image(first)
	maps.Copy(both, l.image(l.dir))
	l.dir = first
	lacks, warning := l.surplus(nil)
	if _, ok := advice.Parse(warning); ok || lacks == "" || !strings.Contains(warning, "no other copy") {
		t.Errorf("before the output is copied back, the folder lacks %q, and has %q", lacks, warning)
	}
	l.replicate(both, first)
	_, warning = l.surplus(nil)
	if !strings.HasPrefix(warning, "1 file in "+first+" beyond the snapshot") {
		t.Errorf("the folder has %q", warning)
	}
	l.setAside(warning)
	if lines := l.image(first).lines(); !maps.Equal(lines, map[string]int{"lacked": 1, "repeated": 1}) {
		t.Errorf("the folder has %v after %s", lines, warning)
	}
	if !isLeftover("**", surplusFolder+"/counts") {
		t.Error("a source reads the files that were moved")
	}

	for _, s := range l.last.subtasks { // as an earlier release has written it
		s.OperatorStates = s.OperatorStates[:3]
	}
	l.replicate(both, first)
	if _, warning := l.surplus(nil); warning != "" {
		t.Errorf("nothing shows which files are beyond the snapshot, and the folder has %s", warning)
	}
}

// TestSurplusIsBounded names the files of more jobs than one warning has room for.
func TestSurplusIsBounded(t *testing.T) {
	l := newSinkLineage(t, t.TempDir(), plainSink)
	l.publish("kept")
	folder := l.image(l.dir)
	abandoned := map[string]string{}
	for i := range 1500 {
		job := fmt.Sprintf("%012x", 0xabc000+i)
		abandoned[job] = l.jobs[0]
		folder[ownerOf("counts", job)+"1-0-0"] = "repeated\n"
	}
	l.replicate(folder, l.dir)
	for _, partial := range []bool{true, false} {
		_, warning := l.surplus(abandoned)
		if strings.Contains(warning, "only some") != partial || strings.Contains(warning, "--again") || len(warning) > maxNameBytes+1000 {
			t.Fatalf("the warning is partial: %v, and is %s", partial, warning)
		}
		l.setAside(warning)
	}
	if lines := l.image(l.dir).lines(); !maps.Equal(lines, map[string]int{"kept": 1}) {
		t.Errorf("the folder has %v", lines)
	}
}

// SurplusInStore checks that the patterns of a warning match exactly the objects beyond the snapshot.
func SurplusInStore(t *testing.T, dir string) {
	l := newSinkLineage(t, dir, func(dir string) *SinkOf[string] {
		return LineSink(dir).In(func(line string) string { return line[:1] })
	})
	l.publish("a kept")
	l.publish("b kept")
	from := l.last
	if _, warning := l.surplus(nil); warning != "" {
		t.Errorf("after a planned move the store has %s", warning)
	}
	for i := range 12 {
		l.publish(fmt.Sprint(i%3, " repeated"))
	}
	l.nextJob()
	l.must(l.start(1))
	l.publish("a repeated")
	l.last = from
	_, warning := l.surplus(map[string]string{l.jobs[1]: l.jobs[0]})
	_, patterns, _ := strings.Cut(warning, "the names that match ")
	if !strings.HasPrefix(warning, "13 files in "+dir) {
		t.Errorf("the store has %s", warning)
	}
	store, err := objstore.Parse(dir)
	l.must(err)
	defer objstore.Close(store)
	for o, err := range store.List(t.Context(), "") {
		l.must(err)
		content, err := objstore.Get(t.Context(), store, o.Name, o.Size)
		l.must(err)
		named := slices.ContainsFunc(strings.Fields(patterns), func(p string) bool {
			matched, _ := path.Match(strings.Trim(p, "'"), path.Base(o.Name))
			return matched
		})
		if named != bytes.Contains(content, []byte("repeated")) {
			t.Errorf("%s has %q, and the store %s", o.Name, content, warning)
		}
	}
}

func TestIntervalPatterns(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		i := interval{first: rnd.Uint64N(1 << rnd.IntN(11))}
		i.end = i.first + rnd.Uint64N(1<<rnd.IntN(11))
		patterns := i.patterns()
		for n := range uint64(2100) {
			matched := slices.ContainsFunc(patterns, func(p string) bool {
				ok, _ := path.Match(p, strconv.FormatUint(n, 10))
				return ok
			})
			if matched != (i.first <= n && n < i.end) || len(patterns) > 7 {
				t.Fatalf("%v has the patterns %q; they match %d: %v", i, patterns, n, matched)
			}
		}
	}
}
