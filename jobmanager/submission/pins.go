package submission

import (
	"slices"
	"strings"

	"github.com/weirstream/weir/job"
	"github.com/weirstream/weir/proto/metapb"
)

// pinPrefix begins the pins of jobs; no trigger id has a colon.
const pinPrefix = "job:"

// PinOf is the pin of a job on the checkpoint of another one that it was started from.
func PinOf(id job.ID) string { return pinPrefix + string(id) }

// Pinned are the jobs that have pinned checkpoints, each with the path of its one.
func Pinned(pointers []*metapb.CheckpointPointer) map[job.ID]string {
	found := map[job.ID]string{}
	for _, p := range pointers {
		for _, pin := range p.Pins {
			if by, ok := strings.CutPrefix(pin, pinPrefix); ok {
				found[job.ID(by)] = LocateSnapshot(p.Path)
			}
		}
	}
	return found
}

// SnapshotAt is which of the checkpoints lies at path; -1 = none.
func SnapshotAt(pointers []*metapb.CheckpointPointer, path string) int {
	return slices.IndexFunc(pointers, func(p *metapb.CheckpointPointer) bool { return LocateSnapshot(p.Path) == path })
}
