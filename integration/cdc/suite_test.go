//go:build servers

package cdc

import "testing"

// TestSource runs the short tests on one server.
func TestSource(t *testing.T) {
	t.Parallel()
	s := startPlain(t)
	s.exec(t, "ALTER SYSTEM SET max_replication_slots = 40", "ALTER SYSTEM SET max_wal_senders = 40",
		"ALTER SYSTEM SET max_connections = 300", "ALTER SYSTEM SET max_prepared_transactions = 2")
	t.Run("wal_level", func(t *testing.T) { s.exec(t, s.table(t).run().refused("wal_level is replica")) })
	s.exec(t, "ALTER SYSTEM SET wal_level = logical") // if -run has skipped that
	s.restart()

	t.Run("restored_disk", s.testRestoredDisk) // while the server is small
	t.Run("restored_during_load", s.testRestoredDuringLoad)
	t.Run("together", func(t *testing.T) {
		for name, test := range map[string]func(*testing.T){
			"changes": s.testChanges, "old rows": s.testOldRows, "empty table": s.testEmpty, "join": s.testJoin,
			"each step": s.testEachStep, "types": s.testTypes, "keys": s.testKeys, "toast": s.testToast, "large rows": s.testLargeRows,
			"harmless": s.testHarmless, "dropped column": s.testDroppedColumn, "new field": s.testNewField, "null": s.testNull,
			"tables": s.testRefusedTables, "rights": s.testRights, "traceless": s.testTraceless, "taken slot": s.testTakenSlot,
			"behind": s.testBehind, "retained checkpoints": s.testRetainedCheckpoints, "second job": s.testSecondJob,
			"no checkpoints": s.testNoCheckpoints, "large transaction": s.testLargeTransaction, "partition": s.testPartition,
			"generated": s.testGenerated, "retained log": s.testRetained, "undone load": s.testUndoneLoad, "reload": s.testReload,
			"drill": s.testDrill, "omitted values": s.testOmittedValues, "routine": s.testRoutine, "one table": s.testReloadOfOne,
			"partitions": s.testPartitions, "merged sources": s.testMergedSources, "odd names": s.testOddNames, "dotted names": s.testDottedNames,
			"without superuser": s.testWithoutSuperuser, "readded table": s.testReaddedTable, "repeated doubts": s.testRepeatedDoubts,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t)
			})
		}
	})
	// These change the server, or make the creation of slots wait.
	t.Run("prepared", s.testPrepared)
	t.Run("added_table", s.testAddedTable)
	t.Run("merged_changes", s.testMergedChanges)
	t.Run("migration_during_load", s.testMigrationDuringLoad)
	t.Run("invisible_commit", s.testInvisibleCommit)
	t.Run("any_standby", s.testAnyStandby)
	t.Run("quiet_table", s.testQuietTable)
	t.Run("invalidated_slot", s.testInvalidatedSlot)
	t.Run("back_pressure", s.testBackPressure)
	t.Run("other_server", s.testOtherServer)
}
