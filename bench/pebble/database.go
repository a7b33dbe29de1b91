package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// database is a Pebble database with incremental checkpoints, as Flink takes them of RocksDB: it has no
// write-ahead log, a barrier flushes the memtable, and only new SSTables are uploaded.
//
// Unlike in Flink, records do not wait for the flush. A barrier only switches to a new memtable, and
// the files are linked in the background when the old one has been flushed. They have no later record
// as long as the new memtable is not flushed too, so records wait before it is full.
type database struct {
	workload workload
	memory   int64 // bytes
	store    objstore.Store
	id       int
	last     []string // the objects of the last checkpoint; read only after finished has delivered

	dir      string
	db       *pebble.DB
	order    []keyedRecord
	memtable int           // lower bound of the size of the next memtable, in bytes
	room     int           // bytes that may be written before linked is closed
	linked   chan struct{} // closed when the files of the checkpoint have been linked
	finished chan error
}

type keyedRecord struct {
	group  stream.KeyGroup
	key    uint64
	record int
}

const (
	// firstMemtable is the size with which Pebble's memtables begin. They grow, and never shrink.
	firstMemtable = 256 << 10
	// memtableEntry is an upper bound of the bytes of an entry in a memtable, with the highest node of
	// its skip list.
	memtableEntry = statebackend.PrefixLen + entryBytes + 200
	// transfers is the number of files that are copied concurrently, as in Flink and in the run list.
	transfers = 4
)

func (d *database) open(dir string) (err error) {
	d.dir, d.memtable, d.linked = dir, firstMemtable, nil
	if err := os.MkdirAll(filepath.Join(dir, "db"), 0o700); err != nil {
		return err
	}
	if err := transfer(d.last, d.download); err != nil {
		return err
	}
	d.db, err = pebble.Open(filepath.Join(dir, "db"), options(d.memory))
	return err
}

// process sorts the batch, so that it reads and writes each key once, and in the order of the
// database. Keys have the layout of the run list's, because a rescale needs ranges of key groups.
func (d *database) process(first int, keys []uint64) error {
	d.order = d.order[:0]
	for i, key := range keys {
		d.order = append(d.order, keyedRecord{stream.GroupOf(hashOf(key)), key, first + i})
	}
	slices.SortFunc(d.order, func(a, b keyedRecord) int {
		if a.group != b.group {
			return cmp.Compare(a.group, b.group)
		}
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.record, b.record))
	})
	batch := d.db.NewBatch()
	defer batch.Close()
	var key []byte
	for rest := d.order; len(rest) > 0; {
		r := rest[0]
		key = binary.BigEndian.AppendUint64(statebackend.AppendPrefix(key[:0], r.group, stateID), r.key)
		var v value
		if r.record >= d.workload.Keys { // creating the keys is not measured, and is faster without reads
			if err := d.get(key, &v); err != nil {
				return err
			}
		}
		for ; len(rest) > 0 && rest[0].key == r.key; rest = rest[1:] {
			v.update(rest[0].record)
		}
		if err := batch.Set(key, v[:], nil); err != nil {
			return err
		}
	}
	return d.commit(batch)
}

// commit writes a batch, but not into the files of a checkpoint that has begun.
func (d *database) commit(batch *pebble.Batch) error {
	if d.room -= int(batch.Count()) * memtableEntry; d.room < 0 && d.linked != nil {
		<-d.linked
	}
	return batch.Commit(pebble.NoSync)
}

// get reads a value with Get, which stops at the newest level that has the key. One iterator for the
// batch would search all levels: that saves up to a tenth with uniform keys, and costs up to a half
// more with skewed ones.
func (d *database) get(key []byte, v *value) error {
	b, closer, err := d.db.Get(key)
	if err != nil {
		return fmt.Errorf("get key %x: %w", key, err)
	}
	copy(v[:], b)
	return closer.Close()
}

func (d *database) barrier() error {
	flushed, err := d.db.AsyncFlush()
	if err != nil {
		return err
	}
	d.id++
	d.room, d.linked, d.finished = d.memtable, make(chan struct{}), make(chan error, 1)
	go func() {
		<-flushed
		dir := filepath.Join(d.dir, fmt.Sprint("chk-", d.id))
		err := d.db.Checkpoint(dir)
		close(d.linked)
		if err == nil {
			err = d.upload(dir)
		}
		d.finished <- errors.Join(err, os.RemoveAll(dir))
	}()
	return nil
}

func (d *database) await() (objects []string, err error) {
	if err := <-d.finished; err != nil {
		return nil, err
	}
	if m := d.db.Metrics().MemTable; m.Count == 1 {
		d.memtable = int(m.Size)
	}
	return slices.Clone(d.last), nil
}

// upload stores the files in dir that the last checkpoint does not have. SSTables never change, so
// checkpoints share them. The manifest and the other small files are stored for each checkpoint.
func (d *database) upload(dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var all, fresh []string
	for _, f := range files {
		name := path.Join(filepath.Base(dir), f.Name())
		switch path.Ext(name) {
		case ".sst":
			name = path.Join("shared", f.Name())
		case ".log": // it is empty, and after replaying it Open would wait for a compaction
			continue
		}
		if all = append(all, name); !slices.Contains(d.last, name) {
			fresh = append(fresh, name)
		}
	}
	d.last = all
	return transfer(fresh, func(name string) error {
		return objstore.CopyFile(context.Background(), d.store, objstore.LocalFile{Path: filepath.Join(dir, path.Base(name))}, name)
	})
}

func (d *database) download(name string) error {
	from, err := d.store.Open(context.Background(), name)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.Create(filepath.Join(d.dir, "db", path.Base(name)))
	if err != nil {
		return err
	}
	_, err = io.Copy(to, io.NewSectionReader(from, 0, from.Size()))
	return errors.Join(err, to.Close())
}

// transfer calls move for each name, several at a time.
func transfer(names []string, move func(name string) error) error {
	errs, turn := make([]error, len(names)), make(chan struct{}, transfers)
	var wg sync.WaitGroup
	for i, name := range names {
		turn <- struct{}{}
		wg.Go(func() {
			errs[i] = move(name)
			<-turn
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (d *database) checksum() (sum uint64, err error) {
	it, err := d.db.NewIter(nil)
	if err != nil {
		return 0, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		sum += digest(binary.BigEndian.Uint64(it.Key()[statebackend.PrefixLen:]), it.Value())
	}
	return sum, it.Close()
}

func (d *database) close() error {
	db := d.db
	d.db = nil
	return db.Close()
}
