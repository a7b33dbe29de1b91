package submission

import (
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// CheckStores returns an error if the workers of a program can't open one of the locations, because
// the program does not import that store.
func CheckStores(plan *metapb.Plan, locations ...string) error {
	for _, at := range locations {
		if line := objstore.MissingImport(at, plan.Stores); line != "" {
			return api.NewError(api.ErrIncompatible, "STORE_NOT_LINKED",
				fmt.Sprintf("the job's program can't use %s, because it was built without that store", at),
				"add this line to the program, run `go mod tidy`, and build it again: "+line)
		}
	}
	return nil
}
