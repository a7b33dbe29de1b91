//go:build servers

package cdc

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/weirtest"
)

// shop is a series of jobs that read tables through one slot. The table with the uid a is called @_a.
type shop struct {
	*table
	uids      []string // of the tables that the next job reads
	job       *weirtest.Job
	valve     *valve[cdc.Record]
	log       *logged
	monitor   *monitor
	savepoint *weirtest.Savepoint

	emitted, kept map[string]*[]change   // by the last job: before and after WithOldRows
	growth        map[string]int         // of the copies in the last job; valve.mu guards it
	sums          map[string]map[row]int // how often all jobs have added each row, less how often they have removed it
}

func newShop(tb *table, uids ...string) *shop {
	return &shop{table: tb, uids: uids, sums: map[string]map[row]int{}}
}

// create returns the statement that creates tables with the rows 1 to 3.
func create(uids ...string) (statement string) {
	for _, uid := range uids {
		statement += strings.ReplaceAll(plain+"; "+threeRows+"; ", "@", "@_"+uid)
	}
	return statement
}

// start starts a job from the last savepoint, and lets it emit n records.
func (s *shop) start(n int, opts ...weirtest.Option) *shop {
	s.t.Helper()
	opts = append([]weirtest.Option{weirtest.Setting("parallelism.default", "1")}, opts...)
	if s.savepoint != nil {
		opts = append(opts, weirtest.From(s.savepoint))
	}
	s.emitted, s.kept = map[string]*[]change{}, map[string]*[]change{}
	var tables []cdc.AnyTable
	uids := slices.Clone(s.uids)
	for _, uid := range uids {
		tables = append(tables, cdc.Of[int64, row](s.name+"_"+uid, cdc.ChunkRows(7)))
		s.emitted[uid], s.kept[uid] = new([]change), new([]change)
		opts = append(opts, weirtest.Capture(uid+"-rows-print", s.kept[uid]))
	}
	v := &valve[cdc.Record]{Source: cdc.Tables(s.Database(s.login), s.name, tables...), left: n}
	s.valve = v
	source, monitor := withMonitor(weir.Source[cdc.Record](v))
	s.monitor = monitor
	s.log = &logged{TB: s.t}
	s.growth = map[string]int{}
	emitted, growth := s.emitted, s.growth
	s.job = weirtest.Run(s.log, func(env *weir.Env) error {
		log := env.From("shop", source)
		for i, uid := range uids {
			noted := log.Pick(uid, tables[i].(*cdc.TableOf[int64, row])).Map(uid+"-noted", func(c change) change {
				v.mu.Lock()
				defer v.mu.Unlock()
				*emitted[uid] = append(*emitted[uid], c)
				return c
			})
			rows := weir.WithOldRows(uid+"-rows", noted)
			rows.Print()
			rows.Filter(uid+"-counted", func(c change) bool {
				v.mu.Lock()
				defer v.mu.Unlock()
				growth[uid] += []int{weir.Insert: 1, weir.Delete: -1}[c.Kind]
				return false
			}).Discard(uid + "-end")
		}
		return nil
	}, opts...)
	return s
}

// suspend stops the job where it is.
func (s *shop) suspend() {
	s.t.Helper()
	s.savepoint, _ = s.job.Stop()
	s.awaitReleased()
	maps.DeleteFunc(s.sums, func(uid string, _ map[row]int) bool { return s.kept[uid] == nil })
	for uid, changes := range s.kept {
		if s.sums[uid] == nil {
			s.sums[uid] = map[row]int{}
		}
		for _, c := range *changes {
			if c.Old != nil {
				s.sums[uid][*c.Old]--
			}
			if c.Kind != weir.Delete {
				s.sums[uid][c.Row]++
			}
		}
	}
}

// finish stops the job when it has caught up and swept, and checks that all jobs together have copied the tables.
func (s *shop) finish() *shop {
	s.t.Helper()
	s.valve.allow(unlimited)
	s.catchUp(s.job)
	s.catchUp(s.job) // with the partitions that the job has found meanwhile
	for _, uid := range s.uids {
		want := s.value(s.t, s.sql("SELECT count(*) FROM @_"+uid))
		before := 0
		for _, n := range s.sums[uid] {
			before += n
		}
		until(s.t, want+" rows of "+uid, func() bool {
			s.valve.mu.Lock()
			defer s.valve.mu.Unlock()
			return fmt.Sprint(before+s.growth[uid]) == want
		})
	}
	s.suspend()
	for uid, sums := range s.sums {
		var got []string
		for r, n := range sums {
			if n != 0 {
				got = append(got, fmt.Sprintf("%d:%d*%d", r.ID, r.N, n))
			}
		}
		want := strings.Fields(s.value(s.t, s.sql("SELECT string_agg(format('%s:%s*1', id, n), ' ') FROM @_"+uid)))
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			s.t.Errorf("the copy of %s is\n%v, want\n%v", uid, got, want)
		}
	}
	return s
}

// hasEmitted checks what the last job's source has emitted for a table.
func (s *shop) hasEmitted(uid string, want ...string) *shop {
	s.t.Helper()
	if got := texts(*s.emitted[uid]); !slices.Equal(got, want) {
		s.t.Errorf("table %s has had\n%q, want\n%q", uid, got, want)
	}
	return s
}

var advisedSetting = regexp.MustCompile(`weir start \S+ -D '?(\S+)=([^\s']+)'? -d`)

// fails starts a job that must fail with want. It returns the error, and the settings of its commands.
func (s *shop) fails(want string, opts ...weirtest.Option) (cause string, advised []weirtest.Option) {
	s.t.Helper()
	// The job must not confirm what the next one needs.
	s.start(unlimited, append(opts, weirtest.Setting("execution.checkpointing.interval", "1h"))...)
	cause = s.job.WaitFailed()
	if !strings.Contains(cause, s.sql(want)) {
		s.t.Fatalf("the job has failed with %q, want %q", cause, s.sql(want))
	}
	s.awaitReleased()
	for _, m := range advisedSetting.FindAllStringSubmatch(cause, -1) {
		advised = append(advised, weirtest.Setting(m[1], m[2]))
	}
	return cause, advised
}

// statementsOf returns the statements at the end of an error.
func statementsOf(cause string) []string {
	cause, _, _ = strings.Cut(cause, "\n")
	return strings.Split(cause[strings.LastIndex(cause, ": ")+2:], "; ")
}
