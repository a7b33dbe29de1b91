package main

import (
	"path/filepath"
	"testing"
)

// TestMutantsApply: each mistake can still be made. Whether it is found, make mutants says.
func TestMutantsApply(t *testing.T) {
	all, err := All()
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, m := range all {
		if _, err := m.Apply("../.."); err != nil {
			t.Error(err)
		}
		for _, test := range m.Tests {
			if found, _ := filepath.Glob(filepath.Join("../..", test.Package, "*_test.go")); len(found) == 0 {
				t.Errorf("mutant %s: %s has no tests", m.Name, test.Package)
			}
		}
		if names[m.Name] {
			t.Errorf("two mutants are called %s", m.Name)
		}
		names[m.Name] = true
	}
	if len(all) < 25 {
		t.Errorf("%d mutants", len(all))
	}
}
