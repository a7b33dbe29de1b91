package rest

import (
	"net/http"
)

// page answers with the web page. What it shows comes from the other routes.
func (s *Server) page(w http.ResponseWriter, r *http.Request) error {
	var others []string
	for _, at := range s.opts.Cluster.JobManagers() {
		others = append(others, s.scheme()+at)
	}
	return servePageIndex(w, others)
}

// pageFile answers with a file that the page loads.
func (s *Server) pageFile(w http.ResponseWriter, r *http.Request) error {
	return servePageFile(w, r, r.PathValue("asset"))
}
