package main

import (
	"errors"

	"github.com/weirstream/weir/stream"
)

// upload is a run that has not been written to the store yet.
type upload struct {
	id      stream.CheckpointID // the first checkpoint that lists it
	name    string
	content map[int]int
}

// upload writes the pending runs that the ack of checkpoint id lists. If a write fails, the run is
// retried with the next checkpoint, so that no ack lists a run that is not durable.
func (s *subtask) upload(id stream.CheckpointID, writable bool) error {
	st := s.w.store
	for len(s.pendingUploads) > 0 && s.pendingUploads[0].id <= id {
		if s.crashPoint() {
			return errCrashed
		}
		if s.w.chance(s.w.flaky*0.2) || st.unmounted() || !writable {
			s.w.FailedUploads++
			if s.w.Mutant != IgnoreUploadError {
				return errors.New("upload failed")
			}
		} else {
			st.objects[s.pendingUploads[0].name], st.uploaded[s.pendingUploads[0].name] = s.pendingUploads[0].content, true
		}
		s.pendingUploads = s.pendingUploads[1:]
	}
	if s.crashPoint() {
		return errCrashed
	}
	return nil
}
