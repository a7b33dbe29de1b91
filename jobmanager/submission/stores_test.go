package submission

import (
	"errors"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/proto/metapb"
)

// TestCheckStores checks that a program is refused, with the line to add, exactly if it lacks the
// store of a location. Released programs list no stores, and have S3 and HDFS.
func TestCheckStores(t *testing.T) {
	for _, c := range []struct {
		imported        []string
		location, wants string
	}{
		{nil, "", ""},
		{nil, "/gs://x", ""},
		{nil, "s3://b/x", ""},
		{nil, "hdfs://h/x", ""},
		{nil, "gs://b/x", `import _ "github.com/weirstream/weir/stores/gcs"`},
		{[]string{"gs"}, "gs://b/x", ""},
		{[]string{"gs"}, "az://c/x", `import _ "github.com/weirstream/weir/stores/azure"`},
		{[]string{"az", "gs"}, "az://c/x", ""},
	} {
		err := CheckStores(&metapb.Plan{Stores: c.imported}, "/shared", c.location)
		var refusal *api.Error
		if errors.As(err, &refusal) != (c.wants != "") ||
			refusal != nil && !strings.HasSuffix(refusal.Hints[0], c.wants) {
			t.Errorf("a program with %q and the location %q: %v, want the hint %q", c.imported, c.location, err, c.wants)
		}
	}
}
