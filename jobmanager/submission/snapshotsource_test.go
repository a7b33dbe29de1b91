package submission

import (
	"errors"
	"maps"
	"os"
	"testing"

	"github.com/weirstream/weir/proto/metapb"
)

func TestAbsentOwned(t *testing.T) {
	s := SnapshotSource{Base: t.TempDir(), Metadata: &metapb.CheckpointMetadata{}}
	if err := errors.Join(os.Mkdir(s.Base+"/taskowned", 0o777), os.WriteFile(s.Base+"/taskowned/10", nil, 0o666)); err != nil {
		t.Fatal(err)
	}
	for uid, f := range map[string]*metapb.OwnedFile{
		"whole": {Name: "taskowned/10"}, "no file": {Name: "taskowned/1"}, "no folder": {Name: "taskowned/10", BasePath: s.Base + "/gone"},
	} {
		sub := &metapb.SubtaskSnapshot{Owned: []*metapb.OwnedFile{f}}
		s.Metadata.Operators = append(s.Metadata.Operators, &metapb.OperatorSnapshot{Uid: uid, Subtasks: []*metapb.SubtaskSnapshot{sub}})
	}
	got, err := s.AbsentOwned(t.Context())
	if err != nil || !maps.Equal(got, map[string]string{"no file": "taskowned/1", "no folder": "taskowned/10"}) {
		t.Errorf("got %v, %v", got, err)
	}
}
