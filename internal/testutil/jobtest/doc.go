// Package jobtest runs a job in a test of packages weir and bench, with real tasks, channels, state and
// snapshots, but without a JobManager, processes or a clock. It takes one checkpoint after the other, as fast
// as they complete. After some of them it cancels all subtasks, and restores the checkpoint at another
// parallelism.
//
// It takes the place of the JobManager only: each subtask runs Task.Run. The tests need that, because
// barriers must meet records that flow, and the job ends with a terminal checkpoint. A task.Stepper, on
// which the harnesses of weirtest run, offers neither. Users test their jobs with package weirtest.
//
// There is a goroutine for each subtask; all have returned when Run returns. Read run.go.
package jobtest
