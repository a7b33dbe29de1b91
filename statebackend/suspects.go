package statebackend

import (
	"path"
	"regexp"
	"slices"

	"github.com/weirstream/weir/proto/metapb"
)

// fileError is an error with the file of a snapshot that it is about.
type fileError struct {
	error
	run, file string
}

func (e *fileError) Unwrap() error { return e.error }

// Suspect marks err as the failure to read a file of a snapshot, and keeps its text. run is the id
// of the file's run, and file is its name or location. One of them may be "".
func Suspect(run, file string, err error) error { return &fileError{err, run, file} }

// SuspectsOf returns all runs and files with which err or its causes are marked, or nil.
func SuspectsOf(err error) *metapb.Suspects {
	s := &metapb.Suspects{}
	addSuspects(s, err)
	if s.Runs == nil && s.Files == nil {
		return nil
	}
	slices.Sort(s.Runs)
	slices.Sort(s.Files)
	return &metapb.Suspects{Runs: slices.Compact(s.Runs), Files: slices.Compact(s.Files)}
}

func addSuspects(s *metapb.Suspects, err error) {
	switch e := err.(type) {
	case *fileError:
		if e.run != "" {
			s.Runs = append(s.Runs, e.run)
		}
		if e.file != "" {
			s.Files = append(s.Files, suspectName(e.file))
		}
		addSuspects(s, e.error)
	case interface{ Unwrap() error }:
		addSuspects(s, e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range e.Unwrap() {
			addSuspects(s, cause)
		}
	}
}

var checkpointMetadata = regexp.MustCompile(`[0-9a-f]{32}/chk-[0-9]+/` + metapb.MetadataFile + `$`)

// suspectName returns the part of a location that Weir has chosen. The rest may contain a secret.
func suspectName(location string) string {
	if name := checkpointMetadata.FindString(location); name != "" {
		return name
	}
	return path.Base(location)
}
