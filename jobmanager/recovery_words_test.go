package jobmanager

import (
	"slices"
	"testing"

	"github.com/weirstream/weir/client/api"
)

func TestWordsOfARecoveryHaveNoPassword(t *testing.T) {
	v := recoverer{asked: api.StartRequest{Args: []string{"--password", "pw", "--in", "*.csv"}, Settings: map[string]string{
		"execution.checkpointing.dir":           "s3://ann:pw@bucket/a",
		"execution.checkpointing.savepoint-dir": "s3://bucket/a?sig=pw",
		"pipeline.name":                         "token=orders",
		"s3.secret-key":                         "pw",
	}}}
	want := []string{
		"-D", "execution.checkpointing.dir=s3://ann:***@bucket/a", "-D", "execution.checkpointing.savepoint-dir=s3://bucket/a?sig=***",
		"-D", "pipeline.name=token=orders", "-D", "s3.secret-key=***", "--", "--password", "***", "--in", "*.csv",
	}
	if got := v.words(""); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
