package file

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/weirstream/weir/statebackend/objstore"
)

// inventory has the files that sinks have in a folder, which may be a copy from another kind of
// store. It only reads. Its names are relative to the folder.
type inventory struct {
	ctx      context.Context
	location string
	store    objstore.Stager   // nil for a folder in the file system
	wanted   func(series) bool // selects the files
	visit    visitor           // gets all finished files; may be nil
	finished finishedFiles
	hidden   map[fileID][]hiddenFile
}

// visitor gets a file with its size in bytes, and its time in ms since 1970 or undated.
type visitor func(file string, size, modified int64)

// hiddenFile is a draft that was found in a folder.
type hiddenFile struct {
	name   string // under which it can be read; "" for an incomplete upload
	target string // its name after it is published
	token  string // for Unstage; "" unless the folder's kind of store has staged it
}

// takeInventory lists a folder, which need not exist. The caller must close the inventory. After an
// error it has the files that were listed until then.
func takeInventory(ctx context.Context, location string, subfolders bool, wanted func(series) bool, visit visitor) (*inventory, error) {
	v := &inventory{ctx: ctx, location: location, wanted: wanted, visit: visit, finished: finishedFiles{}, hidden: map[fileID][]hiddenFile{}}
	var err error
	if isRemote(location) {
		err = v.listBucket()
	} else {
		err = v.listFolder("", subfolders)
	}
	if err != nil {
		return v, fmt.Errorf("list output folder %s: %w", location, err)
	}
	return v, nil
}

func (v *inventory) close() { _ = objstore.Close(v.store) } // nothing was written

func (v *inventory) listFolder(dir string, subfolders bool) error {
	if err := context.Cause(v.ctx); err != nil {
		return err
	}
	for e, err := range readFolder(filepath.Join(v.location, dir)) {
		if errors.Is(err, fs.ErrNotExist) || dir != "" && errors.Is(err, fs.ErrPermission) { // as lost+found
			return nil
		}
		if err != nil {
			return err
		}
		name := path.Join(dir, e.Name())
		switch {
		case !e.IsDir():
			var info fs.FileInfo
			info, err = e.Info()
			if err == nil {
				v.note(name, info.Size(), info.ModTime().UnixMilli())
			}
		case subfolders && name[0] != '.', strings.HasPrefix(name+"/", stagingFolder), strings.HasPrefix(name, hdfsDraft):
			err = v.listFolder(name, subfolders)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (v *inventory) listBucket() (err error) {
	v.store, err = openStager(v.location)
	if err != nil {
		return err
	}
	// Only the first store shows the drafts of a copied folder, and only the second finds keys with entropy.
	for _, s := range []objstore.Store{objstore.Browse(v.store), v.store} {
		for o, err := range s.List(v.ctx, "") {
			if err != nil {
				return storeError{err}
			}
			v.note(o.Name, o.Size, undated)
		}
		if len(v.finished) > 0 {
			break
		}
	}
	for o, err := range v.store.Staged(v.ctx, "") {
		if err != nil {
			return storeError{err}
		}
		v.noteHidden(hiddenFile{name: stagedName(o.Token), target: o.Name, token: o.Token})
	}
	return nil
}

// note adds a listed file.
func (v *inventory) note(name string, size, modified int64) {
	if target := publishedName(name); target != name {
		v.noteHidden(hiddenFile{name: name, target: target})
		return
	}
	if name[0] != '.' && v.visit != nil {
		v.visit(name, size, modified)
	}
	id, part := identifyFile(name)
	if name[0] != '.' && v.wanted(id.series) && size >= v.finished.get(id).size {
		v.finished.set(id, finishedFile{size: size, part: part, exists: true})
	}
}

func (v *inventory) noteHidden(h hiddenFile) {
	id, _ := identifyFile(h.target)
	if v.wanted(id.series) && (v.store == nil || objstore.ValidName(h.target) == nil) {
		v.hidden[id] = append(v.hidden[id], h)
	}
}

// longest returns the longest of the drafts that can be read, and its size, or 0.
func (v *inventory) longest(drafts []hiddenFile) (best hiddenFile, size int64, _ error) {
	for _, h := range drafts {
		if h.name == "" {
			continue
		}
		n, err := v.sizeOf(h.name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, objstore.ErrNotFound) {
			return best, 0, fmt.Errorf("examine unpublished output file: %w", err)
		}
		if n > size {
			best = h
			size = n
		}
	}
	return best, size, nil
}

func (v *inventory) sizeOf(name string) (int64, error) {
	if v.store == nil {
		info, err := os.Stat(filepath.Join(v.location, name))
		if err != nil {
			return 0, err
		}
		return info.Size(), nil
	}
	r, err := objstore.Browse(v.store).Open(v.ctx, name)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	return r.Size(), nil
}

// The draft of the file DIR/NAME has one of these names. They are repeated here, because a program
// at a second site may not link the store that has written them. Persisted tokens fix them.
//
//	file system    DIR/.NAME
//	S3             .weir-held/TAG/DIR/NAME, or none for an incomplete upload
//	GCS, Azure     .weir-held/DIR%NAME,TAG
//	HDFS           DIR/.draft-NAME-TAG/NAME-TAG
const (
	stagingFolder = ".weir-held/"
	hdfsDraft     = ".draft-"
)

// publishedName returns the name that a draft is published under. Other names are not changed.
func publishedName(name string) string {
	if rest, ok := strings.CutPrefix(name, stagingFolder); ok {
		if _, below, ok := strings.Cut(rest, "/"); ok {
			return below
		}
		rest, _, _ = strings.CutLast(rest, ",")
		return strings.ReplaceAll(rest, "%", "/")
	}
	dir, base := path.Split(name)
	if above, ok := strings.CutSuffix(dir, hdfsDraft+base+"/"); ok {
		base, _, _ = strings.CutLast(base, "-")
		return above + base
	}
	return dir + strings.TrimPrefix(base, ".")
}

// stagedName returns the name of the draft for the token of any store.
func stagedName(token string) string {
	var s3 struct{ Held string }
	err := json.Unmarshal([]byte(token), &s3)
	if err == nil {
		return s3.Held[max(0, strings.Index("/"+s3.Held, "/"+stagingFolder)):]
	}
	if name, mark, ok := strings.Cut(token, "//"); ok {
		return path.Join(path.Dir(name), hdfsDraft+mark, mark)
	}
	return token
}
