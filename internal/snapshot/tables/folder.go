package tables

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/statebackend/objstore"
)

// The files of an export besides its tables. Readers of tables skip names that begin with _.
const (
	manifestFile = snapshot.ManifestFile
	restFolder   = snapshot.RestFolder
)

// manifestVersion is the version of Manifest. Version 1 has no Lost. NB: persisted; fields may only be added.
const manifestVersion = 2

// Manifest describes an export.
type Manifest struct {
	Version int `json:"version"`
	// Snapshot is the location of the original, which JobID and Checkpoint identify.
	Snapshot   string `json:"snapshot"`
	JobID      string `json:"job-id"`
	Checkpoint uint64 `json:"checkpoint-id"`
	// Whole is set if the export has all states, and restFolder.
	Whole  bool    `json:"whole"`
	Tables []Table `json:"tables"`
	// Lost names the key groups that were damaged, and that no table has.
	Lost []snapshot.Lost `json:"lost,omitempty"`
}

// Table describes the table of a state.
type Table struct {
	Operator string   `json:"operator"`
	State    string   `json:"state"`
	File     string   `json:"file"`
	Rows     int64    `json:"rows"`
	Columns  []string `json:"columns"`
	// Schema is set if the table holds values in an older schema that only the program can convert.
	// It is the ordinal of that schema. The state's other values are in a table without Schema.
	Schema *uint32 `json:"schema,omitempty"`
	// Times tells which entries have the time of their last write: "all", "some", or "" for none.
	Times string `json:"times,omitempty"`
	// Binary lists the paths of the string fields that are written as bytes.
	Binary []string `json:"binary,omitempty"`
	// Numbers lists the paths of the time fields that are written as integer milliseconds.
	Numbers []string `json:"numbers,omitempty"`
	// Digits maps the path of a time field to the number of fractional digits that its values need.
	Digits map[string]int `json:"digits,omitempty"`
	// Zones maps the path of a time field to the location that all of its values have, apart from the
	// zero time, as the text of a zone.Zone. UTC is left out.
	Zones map[string]string `json:"zones,omitempty"`
	// Nulls lists the paths of the slices and maps that have empty values, so that nil is written as
	// null. Elsewhere nil is written as empty.
	Nulls []string `json:"nulls,omitempty"`
	// Windows is a checksum of linked state: the sum of table.identity over all rows. It does not
	// depend on the order of the rows.
	Windows uint64 `json:"windows,omitempty,string"`
}

// maxName is the greatest length of a uid or the name of a state in a file name, in bytes.
const maxName = 80

// stem returns the name of a state's file without the extension. Different states may have the same
// stem.
func stem(s *state) string {
	safe := func(name string) string {
		name = strings.Map(func(r rune) rune {
			if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '.' {
				return r
			}
			return '_'
		}, name)
		return name[:min(len(name), maxName)]
	}
	name := safe(s.Op.Uid) + "." + safe(s.Name)
	if strings.IndexAny(name, "_.-") == 0 {
		name = "x" + name
	}
	return name
}

// stemOf returns the name of the table that a file belongs to. A table is a file, or a folder of
// files, as Spark writes it.
func stemOf(file string) string {
	first, _, _ := strings.Cut(file, "/")
	if isTable(first) {
		return strings.TrimSuffix(first, path.Ext(first))
	}
	return first
}

// isTable reports whether name has the extension of a table. This includes CSV and Excel: they
// can't be imported, but must be refused rather than ignored, because they may hold the user's
// changes.
func isTable(name string) bool {
	return slices.Contains([]string{".parquet", ".pq", ".jsonl", ".ndjson", ".json", ".csv", ".tsv", ".xlsx"}, strings.ToLower(path.Ext(name)))
}

// folder is the input of an import.
type folder struct {
	at       string
	store    objstore.Store
	files    []string  // sorted; without those whose names begin with _ or a dot
	single   string    // the file that the user has named, if it is not the folder
	manifest *Manifest // nil if there is none
}

// Is reports whether there is an export or a table at location.
func Is(ctx context.Context, location string) bool {
	f, err := openFolder(ctx, location)
	if err == nil {
		f.close()
	}
	return err == nil || errors.Is(err, ErrRefused)
}

// openFolder opens a folder of tables. If location names a single table, it opens the enclosing
// folder.
func openFolder(ctx context.Context, location string) (_ *folder, err error) {
	f := &folder{}
	if f.at, err = objstore.Locate(location); err != nil {
		return nil, err
	}
	isFile := isTable(f.at)
	if objstore.IsLocal(f.at) {
		st, err := os.Stat(f.at)
		if err != nil {
			return nil, fmt.Errorf("import %s: %w: %w", location, snapshot.ErrNotFound, errors.Unwrap(err))
		}
		isFile = !st.IsDir()
	}
	if isFile {
		f.at, f.single = objstore.Parent(f.at), path.Base(f.at)
		f.files = []string{f.single}
	}
	if f.store, err = objstore.OpenExisting(f.at); err != nil {
		return nil, err
	}
	if err = f.readManifest(ctx); err == nil && (!isFile || f.manifest != nil) {
		err = f.list(ctx)
	}
	table := func(file string) bool { return isFile || f.mayBeTable(ctx, file) }
	if err == nil && f.manifest == nil && (!slices.ContainsFunc(f.files, table) || f.single == "_metadata") {
		err = fmt.Errorf("import %s: %w: it is no export, and has no Parquet or JSON lines", location, snapshot.ErrNotFound)
	}
	if err != nil {
		f.close()
		return nil, err
	}
	return f, nil
}

func (f *folder) close() { _ = objstore.Close(f.store) } // it was only read

func (f *folder) list(ctx context.Context) error {
	f.files = nil
	defer func() { slices.Sort(f.files) }()
	hidden := func(name string) bool { return strings.Contains("/"+name, "/_") || strings.Contains("/"+name, "/.") }
	if objstore.IsLocal(f.at) { // the store does not list links
		return fs.WalkDir(os.DirFS(f.at), ".", func(name string, e fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return fmt.Errorf("import %s: %w", f.at, err)
			case name != "." && hidden(name) && e.IsDir():
				return fs.SkipDir
			case !hidden(name) && e.Type()&^fs.ModeSymlink == 0:
				f.files = append(f.files, name)
			}
			return nil
		})
	}
	for o, err := range objstore.Browse(f.store).List(ctx, "") {
		if err != nil {
			return err
		}
		if !hidden(o.Name) && !strings.HasSuffix("/"+o.Name, "/") {
			f.files = append(f.files, o.Name)
		}
	}
	return nil
}

// mayBeTable reports whether a file has the extension of a table, is Parquet, or can't be opened.
func (f *folder) mayBeTable(ctx context.Context, file string) bool {
	if isTable(file) {
		return true
	}
	r, err := f.open(ctx, file)
	if err != nil {
		return true
	}
	defer r.Close() // it was only read
	return isParquet(r)
}

// dropUnrelated removes unrelated files, such as notes and scripts, from f.files. It keeps a file
// that may be a table, or whose name begins with one of the stems. Each remaining file is later
// either read or refused.
func (f *folder) dropUnrelated(ctx context.Context, stems []string) {
	f.files = slices.DeleteFunc(f.files, func(file string) bool {
		named := func(stem string) bool { return strings.HasPrefix(strings.ToLower(file), strings.ToLower(stem)) }
		return f.single == "" && !slices.ContainsFunc(stems, named) && !f.mayBeTable(ctx, file)
	})
}

// readManifest reads the manifest, if there is one.
func (f *folder) readManifest(ctx context.Context) error {
	b, err := objstore.Get(ctx, f.store, manifestFile, 64<<20)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	m := &Manifest{}
	if err := json.Unmarshal([]byte(strings.TrimPrefix(string(b), "\uFEFF")), m); err != nil || m.Version < 1 {
		return refuse("%s is not the manifest of an export: export again", objstore.Join(f.at, manifestFile))
	} else if m.Version > manifestVersion {
		return refuse("%s has version %d, and this release reads %d: use a newer one", objstore.Join(f.at, manifestFile), m.Version, manifestVersion)
	}
	f.manifest = m
	return nil
}

// filesOf returns the files of the table with that stem.
func (f *folder) filesOf(stem string) (files []string, _ error) {
	top := func(file string) string { first, _, _ := strings.Cut(file, "/"); return first }
	for _, file := range f.files {
		if stemOf(file) != stem {
			continue
		}
		if len(files) > 0 && top(files[0]) != top(file) {
			return nil, refuse("both %q and %q are in %s: remove the one that is not meant", top(files[0]), top(file), f.at)
		}
		files = append(files, file)
	}
	return files, nil
}

func (f *folder) open(ctx context.Context, name string) (objstore.Reader, error) {
	if objstore.IsLocal(f.at) {
		return objstore.OpenFile(objstore.Join(f.at, name)) // the store refuses some names, and links
	}
	return objstore.Browse(f.store).Open(ctx, name)
}

// isParquet reports whether r begins as a Parquet file does.
func isParquet(r io.ReaderAt) bool {
	var magic [len(parquetMagic)]byte
	return objstore.ReadFull(r, magic[:], 0) == nil && string(magic[:]) == parquetMagic
}

// checkOutside returns an error if dst is within the folder of a snapshot, which must not be
// changed.
func checkOutside(folder, dst string) error {
	at, err := objstore.Locate(dst)
	if err == nil && strings.HasPrefix(objstore.Identity(at)+"/", objstore.Identity(folder)+"/") {
		err = fmt.Errorf("%w: %s is in the snapshot %s; name a folder outside of it", snapshot.ErrTarget, at, folder)
	}
	return err
}
