package coordinator

import (
	"cmp"
	"slices"

	"github.com/weirstream/weir/stream"
)

// StoredFile is an object in the checkpoint storage that a checkpoint lists.
type StoredFile struct {
	// Base is the folder that contains the file, if the file belongs to the snapshot of another job.
	// It is "" if the file is in this job's own checkpoint folder.
	Base     string
	Name     string
	Operator string // uid of the first operator that has data in the file; "" for _metadata
	Parts    []FilePart
}

// FilePart is a byte range of a StoredFile, together with the digest of that range. Two kinds of
// files have several parts: packs, which concatenate small state files of several subtasks, and
// files of in-flight records.
type FilePart struct {
	// Run is the id of the sorted run that the part belongs to, or "" if it belongs to none. If Run is
	// "", Digest is a SHA-256. Otherwise Digest is the digest that the run has recorded for its file
	// (metapb.RunFile).
	Run          string
	Offset, Size uint64
	FileSize     uint64 // size of the whole object; 0 if it is not known
	Digest       []byte
}

// pathOf returns the path by which the verification knows a file. That is the file's name, or its
// absolute path if the file belongs to another job.
func pathOf(base, name string) string {
	if base == "" {
		return name
	}
	return base + "/" + name
}

// storedFiles returns the files that are needed to restore the checkpoint d. The key of the map is
// the file's path (see pathOf).
func storedFiles(d *Completed) map[string]*StoredFile {
	files := map[string]*StoredFile{}
	add := func(uid, base, name string, p FilePart) {
		f := files[pathOf(base, name)]
		if f == nil {
			f = &StoredFile{Base: base, Name: name, Operator: uid}
			files[pathOf(base, name)] = f
		}
		// After a rescale, several subtasks list the same part.
		if !slices.ContainsFunc(f.Parts, func(o FilePart) bool { return o.Offset == p.Offset && o.Size == p.Size }) {
			f.Parts = append(f.Parts, p)
		}
	}
	add("", "", d.metadataObject(), FilePart{Size: d.Pointer.Size, FileSize: d.Pointer.Size, Digest: d.Pointer.Digest})
	for _, op := range d.Metadata.Operators {
		for _, s := range op.Subtasks {
			for _, r := range s.Runs {
				for _, f := range r.Files {
					add(op.Uid, r.BasePath, f.Name, FilePart{r.Id, f.Offset, f.Size, cmp.Or(f.PackSize, f.Size), f.Digest})
				}
			}
			for _, c := range s.ChannelStates {
				if c.File != "" {
					add(op.Uid, "", c.File, FilePart{Offset: c.Offset, Size: c.Size, Digest: c.Digest})
				}
			}
			for _, f := range s.Owned {
				add(op.Uid, f.BasePath, cmp.Or(f.File, f.Name), FilePart{Size: f.Size, FileSize: f.Size, Digest: f.Digest})
			}
		}
	}
	return files
}

func (d *Completed) metadataObject() string {
	return metadataObject(stream.CheckpointID(d.Pointer.CheckpointId))
}
