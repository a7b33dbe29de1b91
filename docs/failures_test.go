package docs

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"
)

// failureTests names the tests with real processes for each row of the table "What happens when
// something fails", by the row's first cell. A test is given with its folder below integration.
var failureTests = map[string]string{
	"your function returns an error or panics":                          "cluster.TestFaults",
	"your function fails on one host only":                              "robustness.TestSickHostIsNotPoison",
	"a call of your code takes long":                                    "cluster.TestStubborn",
	"a function never returns":                                          "cluster.TestFaults cluster.TestStubborn",
	"a worker process exits, or runs out of file descriptors or memory": "cluster.TestFaults",
	"a worker is frozen, but its TaskManager is not":                    "robustness.TestFrozenWorker",
	"a TaskManager or its host":                                         "robustness.TestPipelinesLoseHost cluster.TestTwoHosts",
	"a TaskManager is frozen or cut off":                                "robustness.TestSilentTaskManager robustness.TestTaskManagers",
	"the connection between TaskManager and JobManager":                 "robustness.TestSilentTaskManager robustness.TestTaskManagers",
	"a host, four times within 10 min":                                  "cluster.TestTwoHosts",
	"the network between two workers, without an error":                 "robustness.TestSilentLink",
	"the leading JobManager":                                            "robustness.TestKilledLeader",
	"the leading JobManager is frozen or cut off":                       "cluster.TestAdoptFrozen robustness.TestPartitions",
	"the HA store, for a while":                                         "robustness.TestEtcdQuorum cluster.TestSharedFolderFails",
	"etcd is full":                                                      "robustness.TestEtcdNoSpace",
	"the disk of an etcd member hangs":                                  "robustness.TestEtcdDiskHangs",
	"checkpoint storage hangs or fails on one TaskManager":              "robustness.TestHangingMount robustness.TestDrainWithHangingMount",
	"checkpoint storage hangs or fails on the leader only":              "robustness.TestLeaderWithoutStore",
	"checkpoint storage hangs for all":                                  "robustness.TestStoreHangsForAll",
	"checkpoint storage is full or unavailable for all":                 "cluster.TestFullDisk",
	"a file of a checkpoint is damaged":                                 "cluster.TestDamage cluster.TestFallbackOfTwoPhaseSinks",
	"a TaskManager's data folder is lost or emptied":                    "robustness.TestEmptiedDataFolder",
	"the disk of that folder is broken, full or read-only":              "robustness.TestTaskManagers",
	"the HA metadata is lost":                                           "cluster.TestAdviceAfterLossOfHAStore",
	"the checkpoint folder or the whole site is lost":                   "cluster.TestDisasterRecovery",
}

// TestFailureTable checks that failureTests has exactly the rows of the table, and that its tests exist.
func TestFailureTable(t *testing.T) {
	_, table, _ := strings.Cut(read(t, "guarantees.md"), "| what fails | detected | effect |\n|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	unused := maps.Clone(failureTests)
	for line := range strings.Lines(table) {
		row, _, _ := strings.Cut(strings.TrimPrefix(line, "| "), " |")
		if failureTests[row] == "" {
			t.Errorf("the row %q has no test: write one with real processes, and add it to failureTests", row)
		}
		for test := range strings.FieldsSeq(failureTests[row]) {
			if !hasIntegrationTest(t, test) {
				t.Errorf("the test %s of the row %q does not exist", test, row)
			}
		}
		delete(unused, row)
	}
	for row := range unused {
		t.Errorf("the table has no row %q", row)
	}
}

func hasIntegrationTest(t *testing.T, test string) bool {
	folder, name, _ := strings.Cut(test, ".")
	files, err := filepath.Glob(filepath.Join("../integration", folder, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if strings.Contains(read(t, file), "\nfunc "+name+"(") {
			return true
		}
	}
	return false
}
