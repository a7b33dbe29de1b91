package rest

import (
	"fmt"
	"net/http"
	"strings"
)

func (s *Server) livez(w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintln(w, "ok")
	return nil
}

// readyz responds with 200 if all readiness checks pass, and otherwise with 503 and the failed
// checks. With ?verbose it lists the passed checks too, whose details may be warnings.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) error {
	checks := s.opts.Cluster.Ready(r.Context())
	status, verdict := http.StatusOK, "ok"
	var text strings.Builder
	_, verbose := r.URL.Query()["verbose"]
	// The details of a check contain addresses and paths, so only a client with a valid token sees
	// them.
	_, authErr := s.authenticate(r)
	for _, c := range checks {
		line := "[+] " + c.Name + " ok"
		if !c.OK {
			status, verdict = http.StatusServiceUnavailable, "not ready"
			line = "[-] " + c.Name + " failed"
		}
		if authErr == nil && c.Detail != "" {
			line += ": " + c.Detail
		}
		if verbose || !c.OK {
			text.WriteString(line + "\n")
		}
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	fmt.Fprintln(w, text.String()+verdict)
	return nil
}
