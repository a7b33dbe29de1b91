package submission

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/proto/metapb"
)

// RestoreOf returns the snapshot that a new job starts from. The fields of given have precedence.
// The others come from the settings with the scope config.Start, in the plan and in typed.
func RestoreOf(given api.Restore, plan *metapb.Plan, typed map[string]string) (api.Restore, error) {
	e, err := config.ResolveStart(given.Path, plan, typed)
	if err != nil {
		return given, err
	}
	if given.Path = cmp.Or(given.Path, e.Get(config.RestorePath)); given.Path != "" {
		given.Mode = cmp.Or(given.Mode, e.Given()[config.RestoreMode.Key])
		given.AllowNonRestored = given.AllowNonRestored || e.Get(config.RestoreUnclaimed) == "true"
	}
	return given, nil
}

// AsNewJob moves the settings with the scope config.Start to s.Restore. It must not be called for a
// job that continues another one, which would be rewound to the snapshot that its program names.
func (s *Submission) AsNewJob() (err error) {
	if s.Restore, err = RestoreOf(s.Restore, s.Plan, s.Settings); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	s.Settings = maps.Clone(s.Settings)
	maps.DeleteFunc(s.Settings, func(key, _ string) bool { return config.IsStart(key) })
	return nil
}
