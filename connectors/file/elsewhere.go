package file

import (
	"errors"
	"fmt"
	"strings"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
)

// publishElsewhere publishes a restored file that was staged in a store other than the sink's
// present folder. The program has changed its folder since the snapshot, and the file belongs in
// the previous one.
func publishElsewhere(setup *operator.Setup, p pending) error {
	ctx, warn := notingRepeats(setup)
	defer warn()
	root, _ := splitRemote(p.Finished)
	err := withStager(root, func(s objstore.Stager) error {
		name, err := s.NameOf(p.Unfinished)
		if err != nil {
			return err
		}
		return withStager(strings.TrimSuffix(p.Finished, "/"+name), func(s objstore.Stager) error {
			return s.Publish(ctx, p.Unfinished)
		})
	})
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		consumed(setup, p)
	case err != nil:
		return fmt.Errorf("the snapshot has %s of the sink's previous folder, which may be unpublished: %w; "+
			"give the job access to that folder, or drop the file by giving the sink another uid", p.Finished, err)
	}
	return nil
}

// withStager calls f with the store at a location.
func withStager(location string, f func(objstore.Stager) error) error {
	s, err := openStager(location)
	if err != nil {
		return err
	}
	return errors.Join(f(s), objstore.Close(s))
}
