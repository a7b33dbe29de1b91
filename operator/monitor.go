package operator

// Monitor shows users what connectors report. The runtime implements it. Its methods are those of
// Runtime.
type Monitor interface {
	Warn(uid, text string)
	Waiting(uid, server string, err error)
}

// Warn logs text, and adds it to the job's events as a warning of the operator uid. It is for rare
// facts that a user must know, such as a loss of results. It may be called from any goroutine.
func (r *Runtime) Warn(uid, text string) {
	if r.Log != nil {
		r.Log.Warn(text)
	}
	if r.Monitor != nil {
		r.Monitor.Warn(uid, text)
	}
}

// Waiting tells which server the operator uid depends on, and the last error from it; err is nil if
// there is none, or a later request has succeeded. A connector calls it when it opens, and when err
// changes. Both are shown while the operator is blocked. It may be called from any goroutine.
func (r *Runtime) Waiting(uid, server string, err error) {
	if r.Monitor != nil {
		r.Monitor.Waiting(uid, server, err)
	}
}
