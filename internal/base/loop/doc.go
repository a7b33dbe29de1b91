// Package loop is an event loop for a component whose state belongs to a single goroutine, the
// owner: a JobMaster, the dispatcher, or a TaskManager's agent. Any goroutine may post events, and
// the owner handles them one at a time, so the state needs no lock.
//
// An event handler must not block. It starts slow work (RPCs, files, etcd) with Go and delays with
// After, and receives the result as another event.
//
// The owner is the goroutine that calls Run. Each call of Go starts one more goroutine, and Run
// waits for all of them before it returns. The other methods may be called from any goroutine,
// unless their comment says otherwise.
//
// The loop does not inspect events, retry or log. Its mailbox is a slice under a mutex, which suits
// control messages but not records.
//
// Tests inside testing/synctest need not set a Clock, because time is already virtual there.
//
// Read loop.go, then clock.go and watchdog.go.
package loop
