package weirtest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

// dropReplacedState removes state that the job can't use: that of sources and sinks which
// have been replaced by a Feed or captured sink since the savepoint was taken. It makes a
// copy of the savepoint in dir without that state, and uses that. If there is no such
// state, nothing is copied.
func (s *setup) dropReplacedState(ctx context.Context, dir string) error {
	if s.from == nil {
		return nil
	}
	snapshot, err := savepoint.Open(ctx, s.from.Path)
	if err != nil {
		return nil // the cluster reports the error
	}
	defer snapshot.Close()
	all := snapshot.Metadata().Operators
	enumerated := map[string]bool{} // by uid: sources with an enumerator in the savepoint
	for _, op := range all {
		enumerated[job.EnumeratorOf(op.Uid)] = true
	}
	var drop []savepoint.Change
	mapped := maps.Clone(s.mapped)
	for _, op := range all {
		uid := job.OwnerOf(op.Uid)
		now := cmp.Or(mapped[uid], uid)
		_, fed := s.set.Sources[now].(interface{ feeds() })
		if s.captures[now] != nil && !ofCapture(op) || fed && (enumerated[uid] || !ofFeed(op)) {
			drop = append(drop, savepoint.DropOperator(op.Uid))
			delete(s.mapped, uid)
		}
	}
	if len(drop) == 0 {
		return nil
	}
	to := filepath.Join(dir, "without-replaced")
	if _, err := savepoint.Transform(ctx, s.from.Path, to, drop...); err != nil {
		return fmt.Errorf("leave the state of replaced sources and sinks out of the savepoint: %w", err)
	}
	s.from = s.from.At(to)
	return nil
}

// ofCapture reports whether op is the state of a captured sink.
func ofCapture(op *metapb.OperatorSnapshot) bool {
	s := operator.PlanSetup(op.Uid, operator.KeyInfo{})
	s.SplitList[promise](promises)
	own, _ := codec.Schema(s.Declared()[0].ValueSchema).Parse()
	for _, sub := range op.Subtasks {
		for _, st := range sub.OperatorStates {
			stored, _ := codec.Schema(st.Schema).Parse() // it may be of an earlier format
			if st.Name != promises || stored.TypeName != own.TypeName || stored.Description != own.Description {
				return false
			}
		}
		if len(sub.Owned) > 0 {
			return false
		}
	}
	return true
}

// ofFeed reports whether op is the state of a Feed, which has at most one split.
func ofFeed(op *metapb.OperatorSnapshot) bool {
	splits := 0
	for _, sub := range op.Subtasks {
		for _, st := range sub.OperatorStates {
			for _, split := range st.Entries {
				if splits++; len(split) != feedSplit {
					return false
				}
			}
		}
	}
	return splits <= 1
}
