package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// side is the keyed state of one subtask. One goroutine calls its methods.
type side interface {
	// open opens the state in a new folder: empty, or as of the last checkpoint.
	open(dir string) error
	// process applies a batch of records with these keys. first is the number of its first record.
	process(first int, keys []uint64) error
	// barrier begins a checkpoint, which has exactly the records so far. No other is in progress.
	barrier() error
	// await waits for the checkpoint, and returns the names of all objects that it needs.
	await() (objects []string, err error)
	checksum() (uint64, error)
	close() error
}

// result has the figures of one side for one workload.
type result struct {
	CPU       time.Duration // for each record
	Uploaded  int64         // bytes
	Pause     time.Duration // median of the barriers
	Stall     time.Duration // longest batch
	Resident  int64         // peak, in bytes
	First     time.Duration // from the beginning of a restore until a record has been processed
	CaughtUp  time.Duration // likewise, until all records after the checkpoint have been
	Checksum  uint64
	Recovered uint64 // the checksum after the restore
}

// driver passes the records and barriers of a workload to a side.
type driver struct {
	workload
	side    side
	store   *bucket
	objects []string // of the last checkpoint
	pauses  []time.Duration
	stall   time.Duration
}

// measure runs the workload of a trial in this process.
func measure(t trial) (r result, err error) {
	folder, err := objstore.OpenFS(filepath.Join(t.Dir, "checkpoints"))
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, folder.Close()) }()
	d := &driver{workload: t.Workload, store: &bucket{Store: folder}}
	switch w := t.Workload; t.Side {
	case runListName:
		d.side = &runList{workload: w, store: d.store}
	case tieredName:
		d.side = &tiered{database: &database{workload: w, memory: w.memory() - w.budget(), store: d.store}}
	default:
		d.side = &database{workload: w, memory: w.memory(), store: d.store}
	}
	if err := d.run(filepath.Join(t.Dir, "first"), t.Profile, &r); err != nil {
		return r, err
	}
	debug.FreeOSMemory() // a restore begins in a new process
	if err := d.restore(filepath.Join(t.Dir, "second"), &r); err != nil {
		return r, fmt.Errorf("restore: %w", err)
	}
	return r, nil
}

// run processes all records, and measures the intervals after the warm-up.
func (d *driver) run(dir, profile string, r *result) error {
	if err := d.side.open(dir); err != nil {
		return err
	}
	if err := d.records(0, d.Keys); err != nil {
		return err
	}
	if err := d.intervals(0, d.Warmup); err != nil {
		return err
	}
	stop, err := startProfile(profile)
	if err != nil {
		return err
	}
	d.pauses, d.stall = nil, 0
	d.store.uploaded.Store(0)
	before, _ := usage()
	if err := errors.Join(d.intervals(d.Warmup, d.Warmup+d.Checkpoints), stop()); err != nil {
		return err
	}
	after, resident := usage()
	r.CPU, r.Resident = (after-before)/time.Duration(d.Checkpoints*d.Interval), resident
	r.Uploaded, r.Pause, r.Stall = d.store.uploaded.Load(), median(d.pauses), d.stall
	r.Checksum, err = d.side.checksum()
	return errors.Join(err, d.side.close())
}

// restore restores the last checkpoint, and repeats the records after its barrier. If the checkpoint
// had one of them already, the checksum is wrong.
func (d *driver) restore(dir string, r *result) (err error) {
	from, begin := d.start(d.Warmup+d.Checkpoints-1), time.Now()
	if err := d.side.open(dir); err != nil {
		return err
	}
	if err := d.records(from, from+1); err != nil {
		return err
	}
	r.First = time.Since(begin)
	if err := d.records(from+1, from+d.Interval); err != nil {
		return err
	}
	r.CaughtUp = time.Since(begin)
	r.Recovered, err = d.side.checksum()
	return errors.Join(err, d.side.close())
}

// intervals runs the intervals [from, to). Records are processed while a checkpoint is written, but the
// next barrier waits for it, as it does in a coordinator. That wait is not a pause.
func (d *driver) intervals(from, to int) error {
	for i := from; i < to; i++ {
		begin := time.Now()
		if err := d.side.barrier(); err != nil {
			return fmt.Errorf("begin checkpoint %d: %w", i+1, err)
		}
		d.pauses = append(d.pauses, time.Since(begin))
		if err := d.records(d.start(i), d.start(i+1)); err != nil {
			return err
		}
		objects, err := d.side.await()
		if err != nil {
			return fmt.Errorf("write checkpoint %d: %w", i+1, err)
		}
		unused := slices.DeleteFunc(d.objects, func(name string) bool { return slices.Contains(objects, name) })
		if err := d.store.Delete(context.Background(), unused...); err != nil {
			return fmt.Errorf("delete checkpoint %d: %w", i, err)
		}
		d.objects = objects
	}
	return nil
}

// records processes the records [from, to) in batches.
func (d *driver) records(from, to int) error {
	keys := make([]uint64, 0, stream.MaxBatch)
	for ; from < to; from += len(keys) {
		keys = keys[:min(cap(keys), to-from)]
		for i := range keys {
			keys[i] = d.key(from + i)
		}
		begin := time.Now()
		if err := d.side.process(from, keys); err != nil {
			return fmt.Errorf("process records from %d: %w", from, err)
		}
		d.stall = max(d.stall, time.Since(begin))
	}
	return nil
}

// usage returns the CPU time of this process, and its peak resident memory in bytes.
func usage() (cpu time.Duration, resident int64) {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for invalid arguments
	if resident = int64(u.Maxrss); runtime.GOOS != "darwin" {
		resident <<= 10
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), resident
}

func median[T cmp.Ordered](all []T) T { return slices.Sorted(slices.Values(all))[len(all)/2] }
