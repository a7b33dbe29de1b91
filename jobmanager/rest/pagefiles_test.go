package rest

import (
	"io/fs"
	"testing"
)

// budget is what all files of the page may have together, compressed: a phone loads that in a second.
const budget = 120_000 // bytes

func TestBudget(t *testing.T) {
	files, err := fs.ReadDir(pageFiles, "page/dist")
	if err != nil {
		t.Fatal(err)
	}
	all := int64(0)
	for _, f := range files {
		i, err := f.Info()
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%6d %s", i.Size(), f.Name())
		all += i.Size()
	}
	if all == 0 || all > budget {
		t.Errorf("the page has %d bytes, at most %d are allowed", all, budget)
	}
}
