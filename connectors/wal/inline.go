package wal

import "github.com/weirstream/weir/internal/connector"

const (
	// inlineShare is the ratio of FileSize to the bytes that a subtask keeps in its state, which are
	// 16 KiB by default.
	inlineShare = 256
	// maxInline limits those bytes for all subtasks of a sink together. They pass through the JobManager
	// at each checkpoint, and a restore gives all of them to each subtask.
	maxInline = 512 << 10
)

// inlineName stands for promise.Inline in the files of a batch. No file has this name.
//
// NB: persisted.
const inlineName = "(in the snapshot, for Weir 0.4 or later)"

// inlineRoom returns how many more bytes of records the state may hold. It is negative if a rescale
// has left the subtask with more than its share.
func (w *core) inlineRoom() int {
	rt := w.setup.Runtime()
	if !connector.KeepsFiles(rt) { // the job must fail now, and not at its first large batch
		return 0
	}
	room := min(w.config.fileSize/inlineShare, maxInline/max(1, rt.Parallelism))
	for _, p := range w.pending.Get() {
		room -= len(p.Inline)
	}
	return room
}

// file returns the content of one of p.Files.
func (w *core) file(p promise, name string) ([]byte, error) {
	if name == inlineName && len(p.Inline) > 0 {
		return p.Inline, nil
	}
	return w.owned.Get(name)
}
