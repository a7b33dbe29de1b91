package rest

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
)

// The TypeScript source of the web page is in page/src. The three libraries that it uses are in
// page/libraries, with their licences. `make page` bundles all of these into page/dist, and does
// not need Node. page/dist is committed and embedded in the program; a rule of internal/lint checks
// that it is current. `make lint` checks the types and style of the source, and does need Node.
//
// The page gets all of its data from the REST API, mostly as server-sent events of GET /live;
// page/src/api.ts has the types. The state of a view is in the URL fragment. Read main.tsx first,
// then live.ts and job.tsx.

//go:embed page/dist/*.gz
var pageFiles embed.FS

// readPageFile returns the decompressed content of a file of the page.
func readPageFile(name string) ([]byte, error) {
	compressed, err := pageFiles.ReadFile("page/dist/" + name + ".gz")
	if err != nil {
		return nil, err
	}
	z, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(z)
}

// setPagePolicy sets a content security policy that allows requests to the response's own origin and
// to the given ones.
func setPagePolicy(w http.ResponseWriter, origins ...string) {
	w.Header().Set("Content-Security-Policy",
		fmt.Sprintf("default-src 'none'; script-src 'self'; worker-src 'self'; style-src 'self'; "+
			"img-src 'self' data:; connect-src %s; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
			strings.Join(append([]string{"'self'"}, origins...), " ")))
}

// servePageFile responds with a file of the page, compressed if the client accepts gzip.
func servePageFile(w http.ResponseWriter, r *http.Request, name string) error {
	compressed, err := pageFiles.ReadFile("page/dist/" + name + ".gz")
	if err != nil {
		return api.NewError(api.ErrNotFound, "NO_SUCH_PATH", fmt.Sprintf("the page has no file %.40q", name))
	}
	sum := sha256.Sum256(compressed)
	h := w.Header()
	h.Set("Content-Type", mime.TypeByExtension(path.Ext(name)))
	h.Set("Cache-Control", "no-cache") // browsers must revalidate their cached copy
	h.Set("Vary", "Accept-Encoding")
	h.Set("ETag", `"`+hex.EncodeToString(sum[:8])+`"`)
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(compressed))
		return nil
	}
	all, err := readPageFile(name)
	if err != nil {
		return err
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(all))
	return nil
}

// page responds with the HTML document of the web page, which loads its data from the other routes.
func (s *Server) page(w http.ResponseWriter, r *http.Request) error {
	document, err := readPageFile("page.html")
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	setPagePolicy(w)
	_, err = w.Write(document)
	return err
}

// pageFile responds with a script or style sheet of the web page. The script of a web worker has its
// own policy, which lets the worker probe the current JobManagers; see page/src/failover.ts.
func (s *Server) pageFile(w http.ResponseWriter, r *http.Request) error {
	var origins []string
	for _, address := range s.opts.Cluster.JobManagers() {
		origins = append(origins, s.scheme()+address)
	}
	setPagePolicy(w, origins...)
	return servePageFile(w, r, r.PathValue("asset"))
}
