package checkpoint

import (
	"bytes"
	"context"
	"encoding/binary"
	"path"
	"strings"

	"github.com/weirstream/weir/internal/snapshot/flink/sst"
	"github.com/weirstream/weir/statebackend/objstore"
)

// database is the files of one subtask's RocksDB.
type database struct {
	h      *keyedHandle
	tables map[string][]*sst.Table // by column family, which is the name of a state
	open   []objstore.Reader
}

// filePerFolder returns one of the files in each folder that h refers to. A job that was restored
// from another job's checkpoint may still use that job's files.
func (h *keyedHandle) filePerFolder() (handles []*handle) {
	seen := map[string]bool{}
	for _, f := range h.files {
		if dir := path.Dir(f.path); f.tag != tagInline && !seen[dir] {
			seen[dir] = true
			handles = append(handles, f.handle)
		}
	}
	return handles
}

// holdsNoState reports whether f is not needed to read the database. Flink turns the log off.
func (f rocksFile) holdsNoState() bool {
	name := path.Base(f.name)
	return name == "CURRENT" || name == "IDENTITY" || strings.HasPrefix(name, "OPTIONS-") || strings.HasSuffix(name, ".log") && f.size == 0
}

func (o *Operator) openDatabase(ctx context.Context, h *keyedHandle) (*database, error) {
	d := &database{h: h, tables: map[string][]*sst.Table{}}
	for _, l := range h.states {
		d.tables[l.Name] = nil
	}
	tables, err := d.openTables(ctx, o)
	for _, t := range tables {
		others, known := d.tables[t.ColumnFamily()]
		if !known {
			err = o.fail(damaged("RocksDB has SSTables of state %q, which the header lacks", t.ColumnFamily()), h.stream, nil)
		}
		d.tables[t.ColumnFamily()] = append(others, t)
	}
	if err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

// openTables returns the tables that the MANIFEST lists.
func (d *database) openTables(ctx context.Context, o *Operator) (tables []*sst.Table, err error) {
	var manifests []rocksFile
	for _, f := range d.h.files {
		switch {
		case f.holdsNoState():
		case strings.HasPrefix(path.Base(f.name), "MANIFEST-"):
			manifests = append(manifests, f)
		case strings.HasSuffix(f.name, ".sst"):
			r, err := o.files.open(ctx, f.handle)
			if err != nil {
				return nil, o.fail(err, f.handle, nil)
			}
			d.open = append(d.open, r)
			t, err := sst.Open(f.String(), r, r.Size())
			if err != nil {
				return nil, o.fail(err, nil, nil)
			}
			tables = append(tables, t)
		default:
			return nil, o.fail(unsupported("RocksDB's file %q, which is no SSTable,", f.name), f.handle, nil)
		}
	}
	if len(manifests) != 1 {
		return nil, o.fail(damaged("RocksDB has %d MANIFEST files", len(manifests)), d.h.stream, nil)
	}
	m := manifests[0]
	err = o.files.with(ctx, m.handle, func(s *sequence) (err error) {
		tables, err = sst.ApplyManifest(m.name, s.from(0), tables)
		return err
	})
	return tables, o.fail(err, m.handle, nil)
}

// String returns where f is stored, and then its name in the database.
func (f rocksFile) String() string { return f.handle.name() + ":/" + path.Base(f.name) }

func (d *database) file() *handle { return nil }

func (d *database) close() {
	for _, r := range d.open {
		r.Close()
	}
}

// prefix returns the beginning of the keys of a key group.
func (s *scan) prefix(group int) []byte {
	return binary.BigEndian.AppendUint16(nil, uint16(group))[2-s.prefixLength():]
}

// read reads only one key group. After a rescale, the files also contain outdated entries of key
// groups that other subtasks own.
func (d *database) read(ctx context.Context, s *scan) error {
	from, to := s.prefix(s.group), s.prefix(s.group+1)
	for _, l := range d.h.states {
		tables := d.tables[l.Name]
		if len(tables) == 0 || !s.wanted[l.shared] {
			continue
		}
		s.state = l.shared
		// Decoded values may refer to their bytes, which Scan reuses.
		err := sst.Scan(ctx, tables, from, to, func(key, value []byte) error { return s.pair(l, bytes.Clone(key), bytes.Clone(value)) })
		if err != nil {
			return err
		}
	}
	return nil
}
