package file

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/internal/testutil/testsize"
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

// mayBeBeyond is in the warning about files that are only suspect.
const mayBeBeyond = " that may be beyond the snapshot, "

// age makes a file an hour old.
func (l *sinkLineage) age(name string) {
	l.t.Helper()
	l.must(os.Chtimes(path.Join(l.dir, name), time.Time{}, time.Now().Add(-time.Hour)))
}

// eraseHistory makes the last snapshot look as if an earlier release had written it.
func (l *sinkLineage) eraseHistory() {
	for _, s := range l.last.subtasks {
		s.OperatorStates = s.OperatorStates[:3]
	}
}

// listedIn reports whether one of the patterns that a warning lists matches a file.
func listedIn(warning, file string) bool {
	_, patterns, _ := strings.Cut(warning, "the names that match ")
	patterns, _, _ = strings.Cut(patterns, ";")
	return slices.ContainsFunc(strings.Fields(patterns), func(p string) bool {
		matched, _ := path.Match(strings.Trim(p, "'"), path.Base(file))
		return matched
	})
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
	for seed := range testsize.Seeds(45) {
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
	if !m.writers[0].buffers() { // the jobs share one folder for their batches, whose names have no job id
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
func (m *sitesModel) strangers(folder folderImage, abandoned map[string]string) folderImage {
	all := folderImage{"notes": "", "counts-ffffffffffff-9-0-9": "", "other-000000000001-9-0-9": ""}
	for _, name := range slices.Sorted(maps.Keys(folder)) {
		if m.rnd.IntN(20) != 0 || strings.Contains("/"+name, "/.") {
			continue
		}
		name += []string{".bak", "-copy", "~"}[m.rnd.IntN(3)]
		id, _ := identifyFile(name)
		// An abandoned job may have had any suffix.
		if _, job := splitOwner(id.Owner); id.Suffix == "" || abandoned[job+strings.Repeat("0", 20)] == "" {
			all[name] = ""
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
	strangers := m.strangers(before, m.abandoned(author))
	maps.Copy(before, strangers)
	m.replicate(before, m.dir)
	for name := range before {
		if before[name] == "" {
			m.age(name)
		}
	}

	lacks, warning := m.surplus(m.abandoned(author))
	if lacks != "" && !m.lossy {
		m.t.Fatalf("the folder lacks %s", lacks)
	}
	m.lacked = m.lacked || lacks != ""
	if strings.Contains(warning, mayBeBeyond) && !m.lacked {
		m.t.Fatalf("all jobs are known, and the folder has %s", warning)
	}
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
}

// TestSurplusOfUpgradedJob takes the way back to a site that has upgraded its job after the last
// replication. Whatever is known of that, each repeated result is moved or listed, and no other.
func TestSurplusOfUpgradedJob(t *testing.T) {
	for _, c := range []struct {
		name                   string
		file                   string // of the upgraded job JOB
		unknown, erased, moved bool
	}{
		{name: "same sink", file: "counts-JOB-1-0-0", moved: true},
		{name: "other suffix", file: "counts-JOB-1-0-0.gz", moved: true},
		{name: "subfolders", file: "day=1/counts-JOB-1-0-0", moved: true},
		{name: "other uid", file: "renamed-JOB-1-0-0"},
		{name: "all changed", file: "day=1/renamed-JOB-1-0-0.gz"},
		{name: "unknown job", file: "counts-JOB-1-0-0", unknown: true},
		{name: "unknown job with other suffix", file: "counts-JOB-1-0-0.gz", unknown: true},
		{name: "earlier release", file: "counts-JOB-1-0-0", erased: true},
		{name: "earlier release and unknown job", file: "counts-JOB-1-0-0", erased: true, unknown: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			const upgraded, earlierRun = "abcdefabcdef", "counts-eeeeeeeeeeee-1-0-0"
			l := newSinkLineage(t, t.TempDir(), plainSink)
			l.publish("ancestor")
			l.nextJob()
			l.must(l.start(1))
			l.publish("kept")
			l.snapshot(true)
			from, first, second := l.last, l.dir, t.TempDir()
			l.replicate(l.image(first), second)
			l.publish("repeated 1")

			l.last, l.dir = from, second
			l.nextJob()
			l.must(l.start(1, l.onCopy))
			l.publish("repeated 1")
			if c.erased {
				l.eraseHistory()
				l.nextJob()
				l.must(l.start(1))
			}
			l.publish("repeated 2")
			if _, warning := l.surplus(nil); warning != "" {
				t.Errorf("the second site has %s", warning)
			}

			back, original := l.image(first), l.image(second)
			maps.Copy(back, original)
			back[strings.Replace(c.file, "JOB", upgraded, 1)] = "repeated 2\n"
			back[earlierRun] = "earlier run\n"
			back["errors/"+ownerOf("errors", l.jobs[1])+"1-0-0"] = "other sink\n"
			back["errors/"+ownerOf("errors", upgraded)+"1-0-0"] = "other sink\n"
			l.dir = first
			l.replicate(back, first)
			for name := range back { // as after a copy that does not keep the times
				l.must(os.Chtimes(path.Join(first, name), time.Time{}, time.Now().Add(time.Minute)))
			}
			l.age(earlierRun)
			abandoned := map[string]string{upgraded: l.jobs[1]}
			if c.unknown {
				abandoned = nil
			}
			_, warning := l.surplus(abandoned)
			l.setAside(warning)
			after := l.image(first)
			for name, content := range back {
				_, stays := after[name]
				repeated := strings.HasPrefix(content, "repeated") && original[name] == ""
				moved := repeated && !c.erased && (c.moved || !strings.Contains(name, upgraded))
				if stays == moved || listedIn(warning, name) != (repeated && !moved) {
					t.Errorf("%s has %q, and stays: %v. The folder has %s", name, content, stays, warning)
				}
			}
		})
	}
}

// TestCompleteSince checks from when on a file that the ledger does not have is suspect.
func TestCompleteSince(t *testing.T) {
	var full []tally
	for i := range oldTallies {
		full = append(full, tally{Series: series{Owner: fmt.Sprint(i)}, To: int64(50 + i)})
	}
	for name, c := range map[string]struct {
		published  []tally
		recoveries []recovery
		remote     bool
		want       int64
	}{
		"first publication":      {full[:2], []recovery{{Time: 60}}, false, 50},
		"nothing was published":  {nil, []recovery{{Time: 10}, {Time: 60}}, false, 10},
		"a copy has lacked some": {full[:2], []recovery{{Time: 55}, {Time: 60, Lacked: true}, {Time: 70}}, false, 60},
		"jobs were dropped":      {full, []recovery{{Time: 10}}, false, 50},
		"dropped in a store":     {full, []recovery{{Time: 10}}, true, undated},
	} {
		if got := completeSince(c.published, c.recoveries, c.remote); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

// TestSurplusIsBounded names the files of more jobs than one warning has room for.
func TestSurplusIsBounded(t *testing.T) {
	testsize.Large(t)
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
	if !strings.HasPrefix(warning, "13 files in "+dir) {
		t.Errorf("the store has %s", warning)
	}
	if _, unknown := l.surplus(nil); !strings.HasPrefix(unknown, "1 file in "+dir+mayBeBeyond) {
		t.Errorf("the second job is not known, and the store has %s", unknown)
	}
	store, err := objstore.Parse(dir)
	l.must(err)
	defer objstore.Close(store)
	for o, err := range store.List(t.Context(), "") {
		l.must(err)
		content, err := objstore.Get(t.Context(), store, o.Name, o.Size)
		l.must(err)
		if listedIn(warning, o.Name) != bytes.Contains(content, []byte("repeated")) {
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
