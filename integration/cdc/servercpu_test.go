//go:build servers

package cdc

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/weirtest"
)

const (
	cpuTables = 20
	// A transaction inserts cpuRows rows into each of cpuTouched tables.
	cpuRows    = 2
	cpuTouched = 5
)

// BenchmarkServerCPU compares the CPU time that the server spends on Weir and on pg_recvlogical, for the
// changes of 20 tables in one publication. It counts all backends of a consumer from their start to their
// exit, so it includes the queries of the catalogue. Each iteration is a pair, and the ratio is the median
// of Weir's time divided by the tool's. The consumers read a backlog, or follow 500 transactions a second.
func BenchmarkServerCPU(b *testing.B) {
	b.Run("backlog", func(b *testing.B) { (&cpuBench{b: b, transactions: 30_000}).compare() })
	b.Run("live", func(b *testing.B) { (&cpuBench{b: b, transactions: 5_000, pace: 2 * time.Millisecond}).compare() })
}

// cpuBench is one workload of BenchmarkServerCPU.
type cpuBench struct {
	*server
	b            *testing.B
	transactions int
	pace         time.Duration // between two transactions; 0: all are written before the consumers start
	savepoint    *weirtest.Savepoint
	changes      atomic.Int64 // that the running job has read
}

func (s *cpuBench) compare() {
	s.prepare()
	var ratios []float64
	var own, tool time.Duration
	for s.b.Loop() {
		w, t := s.pair()
		s.b.Logf("the server takes %v for Weir and %v for pg_recvlogical", w, t)
		ratios = append(ratios, w.Seconds()/t.Seconds())
		own += w
		tool += t
	}
	slices.Sort(ratios)
	n := len(ratios)
	s.b.ReportMetric((ratios[(n-1)/2]+ratios[n/2])/2, "Weir/pg_recvlogical")
	s.b.ReportMetric(own.Seconds()/float64(n), "Weir-CPU-s")
	s.b.ReportMetric(tool.Seconds()/float64(n), "pg_recvlogical-CPU-s")
}

// prepare creates the tables, and lets a job create the slot. From then on only the backends of the
// consumers exit: the benchmark keeps one connection, and there is no autovacuum.
func (s *cpuBench) prepare() {
	s.server = start(s.b)
	s.db.SetMaxOpenConns(1)
	s.exec(s.b, "ALTER SYSTEM SET autovacuum = off", "SELECT pg_reload_conf()")
	for i := range cpuTables {
		s.exec(s.b, fmt.Sprintf("CREATE TABLE c%d (id bigserial PRIMARY KEY, balance bigint, name text, city text)", i))
		s.exec(s.b, fmt.Sprintf("ALTER TABLE c%d REPLICA IDENTITY FULL", i))
	}
	s.advance()
}

// advance runs the job until its slot has released the log, so that no pair decodes that of the last.
func (s *cpuBench) advance() {
	j := s.startJob()
	end := s.value(s.b, "pg_current_wal_lsn()")
	until(s.b, "the release of the log", func() bool {
		s.exec(s.b, "CHECKPOINT")
		j.AwaitCheckpoint(1)
		return s.value(s.b, "SELECT active AND restart_lsn >= '"+end+"' FROM pg_replication_slots WHERE slot_name = 'shop'") == "true"
	})
	s.savepoint, _ = j.Stop()
}

// pair lets both consumers read the same changes at the same time, so that other load on the machine
// affects them alike. They exit one after the other, which tells their times apart.
func (s *cpuBench) pair() (own, tool time.Duration) {
	before := s.exitedCPU("weir")
	s.exec(s.b, "SELECT pg_copy_logical_replication_slot('shop', 'tool')")
	if s.pace == 0 {
		s.write()
	}
	j := s.startJob()
	cmd := exec.CommandContext(s.b.Context(), "pg_recvlogical", "-d", s.Address(servers.SQLLogin), "--start", "-S", "tool",
		"-n", "-F", "0", "-f", os.DevNull, "-o", "proto_version=1", "-o", "publication_names=shop")
	if err := cmd.Start(); err != nil {
		s.b.Fatal(err)
	}
	s.await(s.b, "SELECT bool_and(active) FROM pg_replication_slots")
	if s.pace > 0 {
		s.write()
	}
	end := s.value(s.b, "pg_current_wal_flush_lsn()")
	until(s.b, "all changes", func() bool { return s.changes.Load() == int64(s.transactions*cpuTouched*cpuRows) })
	s.savepoint, _ = j.Stop()
	own = s.exitedCPU("weir") - before

	s.await(s.b, "SELECT sent_lsn >= '"+end+"' FROM pg_stat_replication")
	if err := cmd.Process.Kill(); err != nil {
		s.b.Fatal(err)
	}
	_ = cmd.Wait() // it reports the kill
	tool = s.exitedCPU("pg_recvlogical") - before - own
	s.exec(s.b, "SELECT pg_drop_replication_slot('tool')")
	s.advance()
	return own, tool
}

// exitedCPU returns the time of all backends that have exited, once those of an application have.
func (s *cpuBench) exitedCPU(application string) time.Duration {
	s.await(s.b, "NOT EXISTS (SELECT FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND application_name = '"+application+"')")
	until(s.b, "the exit of the backends", func() bool {
		return s.value(s.b, "SELECT count(*) FROM pg_stat_activity") == fmt.Sprint(s.Processes())
	})
	return s.ExitedCPU()
}

// write commits the transactions of one pair.
func (s *cpuBench) write() {
	tick := time.Tick(s.pace)
	for i := range s.transactions {
		var text strings.Builder
		for k := range cpuTouched {
			fmt.Fprintf(&text, "INSERT INTO c%d (balance, name, city) SELECT i, 'customer ' || i, md5(i::text) FROM generate_series(1, %d) i;",
				(i+k)%cpuTables, cpuRows)
		}
		s.exec(s.b, text.String())
		if s.pace > 0 {
			<-tick
		}
	}
}

// startJob starts or continues the job, which counts the changes of all tables.
func (s *cpuBench) startJob() *weirtest.Job {
	opts := []weirtest.Option{weirtest.Setting("parallelism.default", "1"), weirtest.Setting("execution.checkpointing.interval", "1 s")}
	if s.savepoint != nil {
		opts = append(opts, weirtest.From(s.savepoint))
	}
	s.changes.Store(0)
	count := func(weir.Change[int64, customer]) bool {
		s.changes.Add(1)
		return false
	}
	return weirtest.Run(s.b, func(env *weir.Env) error {
		var all []cdc.AnyTable
		for i := range cpuTables {
			all = append(all, cdc.Of[int64, customer](fmt.Sprint("c", i)))
		}
		shop := env.From("shop", cdc.Tables(s.Database(servers.SQLLogin), "shop", all...))
		for i, table := range all {
			changes := shop.Pick(fmt.Sprint("c", i), table.(*cdc.TableOf[int64, customer]))
			changes.Filter(fmt.Sprint("count-", i), count).Print()
		}
		return nil
	}, opts...)
}
