package convert

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"path"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/handover"
)

// isFileEnumerator reports whether v begins with the magic number of FileSource's enumerator.
func isFileEnumerator(v versioned) bool {
	return bytes.HasPrefix(v.data, binary.LittleEndian.AppendUint32(nil, 0xDEADBEEF))
}

// littleInt32 reads an int with its low byte first.
func littleInt32(r *javaio.Reader) int { return int(int32(bits.ReverseBytes32(uint32(r.Int32())))) }

// fileSplit is a part of a file that Flink has not read to its end.
type fileSplit struct {
	path                 string
	offset, length, size int64
	// The reader seeks to the byte offset resume, or to the start of the split if resume is -1. It
	// then skips the given number of records.
	resume, records int64
}

// readFiles returns the position of a FileSource.
func readFiles(enumerator versioned, splits []versioned, warn func(string, ...any)) (*handover.Files, string, error) {
	r := javaio.FromBytes(enumerator.data)
	if r.Int32(); enumerator.version != 1 {
		r.Unsupported("an enumerator of version %d", enumerator.version)
	}
	version, waiting, found := littleInt32(r), littleInt32(r), littleInt32(r)
	if waiting < 0 || found < 0 {
		r.Damaged("%d splits and %d paths", waiting, found)
	}
	for ; waiting > 0 && r.Err() == nil; waiting-- {
		splits = append(splits, versioned{int32(version), r.Take(littleInt32(r))})
	}
	files := &handover.Files{Watched: found > 0} // a source that lists its files once keeps no paths
	for ; found > 0 && r.Err() == nil; found-- {
		files.Found = append(files.Found, sourcePath(r, string(r.Take(littleInt32(r)))))
	}
	if err := r.End(); err != nil {
		return nil, "", fmt.Errorf("the coordinator of the FileSource: %w", err)
	}
	if !files.Watched && len(splits) == 0 {
		return nil, "", errors.New("the FileSource has either found no file or read all of them, and its state does not tell which")
	}
	slices.Sort(files.Found)
	var paths []string
	parts := map[string][]fileSplit{}
	for _, v := range splits {
		s, err := readFileSplit(v)
		if err != nil {
			return nil, "", fmt.Errorf("a split of the FileSource: %w", err)
		}
		if parts[s.path] == nil {
			paths = append(paths, s.path)
		}
		parts[s.path] = append(parts[s.path], s)
	}
	for _, path := range paths {
		f, ok := restOfFile(parts[path])
		if !ok {
			return nil, "", fmt.Errorf("the source has read a part of %q, in a format that can't be continued in the middle: "+
				"take a savepoint at a time when Flink has read all files", path)
		}
		if f.Lines > 0 {
			warn("Flink has read %d records of %q, and the program continues after as many lines: that is right only if each line is "+
				"one record, as with TextLineInputFormat; with another format, take a savepoint when Flink has read all files", f.Lines, path)
		}
		files.Left = append(files.Left, f)
	}
	detail := fmt.Sprintf("files: %d left to read", len(files.Left))
	if files.Watched {
		detail += fmt.Sprintf(", of %d found", len(files.Found))
	}
	return files, detail, nil
}

// restOfFile merges the splits of one file. It returns false unless they cover the whole file, and
// either nothing has been read or the progress is a count of lines from the start.
func restOfFile(parts []fileSplit) (f handover.File, ok bool) {
	f = handover.File{Path: parts[0].path, Size: parts[0].size, Lines: parts[0].records}
	var length int64
	for _, s := range parts {
		if s.resume > s.offset || s.records > 0 && (len(parts) > 1 || s.resume >= 0) {
			return f, false
		}
		length += s.length
	}
	return f, length == f.Size
}

func readFileSplit(v versioned) (fileSplit, error) {
	r := javaio.FromBytes(v.data)
	if v.version != 1 {
		r.Unsupported("version %d", v.version)
	}
	r.UTF() // its id
	s := fileSplit{path: sourcePath(r, readURI(r)), offset: r.Int64(), length: r.Int64(), resume: -1}
	r.Int64() // the time of the file
	s.size = r.Int64()
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		r.UTF() // a host
	}
	if r.Bool() {
		s.resume, s.records = r.Int64(), r.Int64()
	}
	if s.offset < 0 || s.length < 0 || s.length > s.size || s.offset > s.size-s.length || s.resume < -1 || s.records < 0 {
		r.Damaged("%d bytes from %d in a file of %d, and the position %d+%d", s.length, s.offset, s.size, s.resume, s.records)
	}
	return s, r.End()
}

// readURI reads the parts of a Path, and returns it as Flink prints it.
func readURI(r *javaio.Reader) string {
	part := func() string {
		if !r.Bool() {
			return ""
		}
		var units []uint16
		for n := readVarint(r); n > 1 && r.Err() == nil; n-- {
			units = append(units, uint16(readVarint(r)))
		}
		return r.Text(units)
	}
	if !r.Bool() {
		return ""
	}
	scheme, user, host, port, name := part(), part(), part(), r.Int32(), part()
	_, _ = part(), part() // the query and the fragment
	if user != "" {
		host = user + "@" + host
	}
	if port >= 0 {
		host += fmt.Sprintf(":%d", port)
	}
	if host != "" {
		name = "//" + host + name
	}
	if scheme != "" {
		name = scheme + ":" + name
	}
	return name
}

// sourcePath converts a path from Flink's syntax to that of the file source.
func sourcePath(r *javaio.Reader, flink string) string {
	name := strings.TrimPrefix(flink, "file:")
	switch _, object, remote := strings.Cut(name, "://"); {
	case slices.Contains(strings.Split(name, "/"), ".."):
		r.Damaged("the path %.300q", flink)
	case strings.HasPrefix(name, "/"):
		return path.Clean(name)
	case !remote || strings.HasPrefix(object, "/"):
		r.Unsupported("the path %.300q, which is relative or names no bucket or host,", flink)
	}
	return name
}
