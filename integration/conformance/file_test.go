package conformance

import (
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/integration/servers"
)

// place is a folder or a bucket, with a subfolder for each target.
type place struct {
	path  string // for the connector
	put   func(name string, content []byte)
	get   func(name string) ([]byte, error)
	list  func(target string) ([]listed, error)
	proxy *servers.Proxy

	uploads bool // as in system
}

// listed is a file in a place. It is read again if its version has changed.
type listed struct{ name, version string }

func isHidden(name string) bool { return strings.Contains(name, "/.") }

// names returns the sorted names of a target's files.
func (at place) names(t *testing.T, target string) (names []string) {
	files, err := at.list(target)
	check(t, err)
	for _, f := range files {
		names = append(names, f.name)
	}
	slices.Sort(names)
	return names
}

// replicator returns system.replicate. The copies have new modification times.
func (at place) replicator(t *testing.T) func(from, to string) {
	return func(from, to string) {
		for _, name := range at.names(t, from) {
			content, err := at.get(name)
			check(t, err)
			at.put(to+strings.TrimPrefix(name, from), content)
		}
	}
}

// folderModes combines each format with each option that changes the state of a source or a sink.
func folderModes() (all []string) {
	for _, kind := range []string{"lines", "gzip", "csv", "parquet"} {
		for _, mode := range []string{"sink-%s", "sink-%s-roll", "sink-%s-subfolders", "sink-%s-roll-subfolders", "source-%s", "source-%s-watch"} {
			all = append(all, fmt.Sprintf(mode, kind))
		}
	}
	return all
}

// fileAdapters returns an adapter for each of the modes in one kind of place.
func fileAdapters(prefix string, modes []string, open func(t *testing.T, id string) place, without map[string]string) (all []adapter) {
	for _, mode := range modes {
		words := strings.Split(mode, "-")
		kind, has := words[1], func(word string) bool { return slices.Contains(words, word) }
		all = append(all, adapter{
			name: prefix + "-" + mode, covers: []string{"file", prefix}, without: without,
			holdsBack: has("roll"), bounded: has("source") && !has("watch"), exclusive: has("sink"),
			open: func(t *testing.T, id string) *system {
				if has("source") {
					return openFileSource(t, open(t, id), kind, has("watch"))
				}
				return openFileSink(t, open(t, id), kind, has("roll"), has("subfolders"))
			},
		})
	}
	return all
}

func openFolder(t *testing.T, _ string) place {
	at := folderAt(t.TempDir())
	draft := filepath.Join(t.TempDir(), "draft")
	at.put = func(name string, content []byte) {
		path := filepath.Join(at.path, name)
		check(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o777), os.WriteFile(draft, content, 0o666), os.Rename(draft, path)))
	}
	return at
}

// folderAt returns a place that can be read.
func folderAt(dir string) place {
	files := os.DirFS(dir)
	list := func(target string) (all []listed, err error) {
		err = fs.WalkDir(files, target, func(name string, d fs.DirEntry, err error) error {
			switch {
			case (name == target || isHidden(name)) && errors.Is(err, fs.ErrNotExist):
				return nil
			case err != nil:
				return err
			case d.IsDir():
				return nil
			case isHidden(name): // it may vanish at any time
				all = append(all, listed{name: name})
				return nil
			}
			info, err := d.Info()
			if err == nil {
				all = append(all, listed{name, fmt.Sprint(info.Size(), info.ModTime())})
			}
			return err
		})
		return all, err
	}
	return place{path: dir, list: list, get: func(name string) ([]byte, error) { return fs.ReadFile(files, name) }}
}

func openFileSink(t *testing.T, at place, kind string, roll, subfolders bool) *system {
	var opts []file.SinkOption
	if roll {
		opts = append(opts, file.RollInterval(time.Hour))
	}
	known := map[listed][]record{}
	return &system{
		proxy: at.proxy, replicate: at.replicator(t), uploads: at.uploads,
		prepared: func(target string) []string {
			return slices.DeleteFunc(at.names(t, target), func(name string) bool { return !isHidden(name) })
		},
		write: func(b build, in *weir.Stream[record]) {
			first, other := fileSink[record](kind, at.path+"/"+b.target, opts), fileSink[renamed](kind, at.path+"/"+b.target, opts)
			if subfolders {
				first.In(func(r record) string { return fmt.Sprint("part=", r.ID%2) })
				other.In(func(r renamed) string { return fmt.Sprint("part=", r.ID%2) })
			}
			b.toEither(in, first, other)
		},
		published: func(target string) (all []record, err error) {
			files, err := at.list(target)
			for _, f := range files {
				if known[f] == nil && err == nil && !isHidden(f.name) {
					known[f], err = readFile(at, kind, f.name)
				}
				all = append(all, known[f]...)
			}
			return all, err
		},
	}
}

func fileSink[T any](kind, dir string, opts []file.SinkOption) *file.SinkOf[T] {
	switch kind {
	case "csv":
		return file.CSVSink[T](dir, opts...)
	case "parquet":
		return file.ParquetSink[T](dir, opts...)
	case "gzip":
		opts = append(slices.Clip(opts), file.Compress(file.Gzip))
	}
	return file.RecordSink(dir, format.JSON[T](), opts...)
}

// readFile reads a published file, without the connector's code.
func readFile(at place, kind, path string) (all []record, err error) {
	content, err := at.get(path)
	if err == nil && kind == "gzip" {
		var r io.Reader
		if r, err = gzip.NewReader(bytes.NewReader(content)); err == nil {
			content, err = io.ReadAll(r)
		}
	}
	if err != nil {
		return nil, err
	}
	switch kind {
	case "csv":
		rows, err := csv.NewReader(bytes.NewReader(content)).ReadAll()
		if err != nil || len(rows) == 0 || len(rows[0]) != 2 || rows[0][0] != "id" {
			return nil, errors.Join(err, fmt.Errorf("%s is not a table with the names of its columns", path))
		}
		for _, row := range rows[1:] {
			id, _ := strconv.ParseInt(row[0], 10, 64) // the oracle notices a wrong number
			amount, _ := strconv.ParseInt(row[1], 10, 64)
			all = append(all, record{id, amount})
		}
	case "parquet":
		rows, err := parquet.Read[either](bytes.NewReader(content), int64(len(content)))
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		for _, row := range rows {
			all = append(all, row.record())
		}
	default:
		for line := range bytes.Lines(content) {
			all = append(all, parse(line))
		}
	}
	return all, nil
}

func openFileSource(t *testing.T, at place, kind string, watch bool) *system {
	opts := []file.Option{file.SplitSize(4 << 10)}
	if watch {
		opts = append(opts, file.Watch(50*time.Millisecond))
	}
	files := 0
	return &system{
		proxy: at.proxy, replicate: at.replicator(t),
		create: func(target string) { at.put(target+"/_SUCCESS", nil) }, // a leftover, which is not read
		add: func(target string, records []record) {
			for part := range slices.Chunk(records, len(records)/3+1) {
				files++
				at.put(fmt.Sprintf("%s/%d.%s", target, files, strings.Replace(kind, "gzip", "gz", 1)), fileOf(t, kind, part))
			}
		},
		read: func(b build) *weir.Stream[record] {
			pattern := at.path + "/" + b.target + "/*"
			return b.fromEither(fileSource[record](kind, pattern, opts), fileSource[reordered](kind, pattern, opts))
		},
	}
}

func fileSource[T any](kind, pattern string, opts []file.Option) *file.Source[T] {
	switch kind {
	case "csv":
		return file.CSV[T](pattern, opts...)
	case "parquet":
		return file.Parquet[T](pattern, opts...)
	}
	return file.Records(format.JSON[T](), pattern, opts...)
}

// fileOf returns the content of a file with the records.
func fileOf(t *testing.T, kind string, records []record) []byte {
	var b bytes.Buffer
	switch kind {
	case "csv":
		b.WriteString("id,amount\n")
		for _, r := range records {
			fmt.Fprintf(&b, "%d,%d\n", r.ID, r.Amount)
		}
	case "parquet":
		check(t, parquet.Write(&b, records, parquet.MaxRowsPerRowGroup(100)))
	case "gzip":
		w := gzip.NewWriter(&b)
		_, err := w.Write(fileOf(t, "lines", records))
		check(t, errors.Join(err, w.Close()))
	default:
		for _, r := range records {
			fmt.Fprintf(&b, "%s\n", r.json())
		}
	}
	return b.Bytes()
}
