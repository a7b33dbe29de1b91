// Package weirtest tests jobs: single operators, and whole jobs on a cluster in the test's
// process.
//
// A Harness runs one operator with its state and its clock:
//
//	h := weirtest.Keyed(t, newIdle, Order.UserID)
//	h.Push(t0, Order{User: "ann", Cents: 2000})
//	h.Restore(h.Snapshot()) // every test can cross a failure
//	h.Advance(time.Hour)    // processing-time timers fire
//	got := h.Output()
//
// Options cause failures, rescales and full outputs between the steps of a test:
//
//	h := weirtest.Keyed(t, newIdle, Order.UserID, weirtest.RestoreEveryStep(1, 3), weirtest.OneSlot())
//
// A Harness runs the subtasks of production, which take turns in the test's goroutine.
// Snapshot encodes the state, and Restore decodes it for a new instance of the operator.
//
// It also makes the checks of job planning: the test fails if an optional method has the
// wrong signature, or the type of a state or key can't be encoded. In addition, the test
// fails if a key selector is not deterministic, if broadcast state differs between
// subtasks, or if a record is emitted from another goroutine than the one of the callback.
//
// Pipeline and Pipeline2 return a Harness for whatever a function declares on one or two streams,
// such as windows, joins and asynchronous calls. Its timers fire as in a job. Those of one operator
// fire only in Advance, Watermark and EndOfInput, even if they are due before.
//
// The clock only moves when Advance is called, or EndOfInput waits for asynchronous calls. A
// Harness must be used by one goroutine at a time.
//
// Run runs a whole job. Its sources and sinks can be replaced by uid:
//
//	orders := weirtest.NewFeed(t, first...)
//	c := weirtest.Run(t, build, weirtest.TaskManagers(3),
//		weirtest.ReplaceSource("orders", orders), weirtest.Capture("alerts", &got))
//	c.AwaitCheckpoint(2)
//	c.KillTaskManager(1)
//	orders.Send(more...)
//	c.KillLeader()
//	orders.End()
//	c.Wait() // got holds what the job committed, each record once
//
// By default the job has a parallelism of 2 and runs on two TaskManagers. So records are sent between
// workers, and a field that their codec does not keep is missing, as in production.
//
// A job can continue from the state of another one, with the same or a changed program:
//
//	saved, _ := c.Stop() // or c.Drain(), c.Savepoint(), c.NativeSavepoint(), c.Retained()
//	weirtest.Run(t, buildV2, weirtest.From(saved), weirtest.Setting("parallelism.default", "3"), …)
//
// Refused is Run for a job that must not be accepted. Rescale changes the parallelism of a
// running job, RescaleOperator that of one operator. The state of a Harness can be restored
// at another parallelism too, and by another version of its operator:
//
//	s := h.Snapshot()
//	h.RestoreAt(3, s) // three subtasks from here on; Push selects the one for the key
//	next := weirtest.Keyed(t, newIdleV2, Order.UserID)
//	next.RestoreAt(2, s)
//
// JobManager, TaskManagers, tasks, exchange, state and checkpoints are the code used in
// production. They run in goroutines that end with the test. The clock is the real one;
// methods wait for events and never for a fixed time. All parts of the cluster run the
// program with the replaced sources and sinks, so its plan and state are consistent, but
// may differ from those of the original program.
package weirtest

// Implementation notes
//
// For a Harness read harness.go, engine.go and steps.go first, then operators.go and single.go for
// one operator, or pipeline.go; for jobs option.go, then job.go, leader.go and savepoint.go.
