package wal

import (
	"errors"
	"testing"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
)

// TestBatchOfAnotherType checks that a job is not restarted for results that its program can never read.
func TestBatchOfAnotherType(t *testing.T) {
	old, errOld := codec.In[struct{ At time.Time }](nil)
	now, errNow := codec.In[struct{ At int64 }](nil)
	if err := errors.Join(errOld, errNow); err != nil {
		t.Fatal(err)
	}
	if _, err := eachRecord(beginFile(nil, old.Schema()), now, nil, nil); !operator.IsFatal(err) {
		t.Errorf("the error is not fatal: %v", err)
	}
}
