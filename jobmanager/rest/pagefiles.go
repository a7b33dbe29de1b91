package rest

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html/template"
	"io"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
)

// page/src has the source of the web page in TypeScript, page/libraries the three libraries that it uses, with their
// licences. `make page` bundles them, without Node, into page/dist, which is committed and linked into the program. A
// rule of internal/lint holds that it is current, and `make page-check` checks types and style, for which it needs Node.
//
// All that the page shows comes from the REST API (page/src/api.ts has its types), mostly by server-sent events of
// GET /live. What a view shows is in its address, after the #. Read main.tsx first, then live.ts and job.tsx.

//go:embed page/dist/*.gz
var pageFiles embed.FS

// pageIndex is the document that a browser opens.
var pageIndex = template.Must(template.New("page.html").Parse(string(must(readPageFile("page.html")))))

func must(b []byte, err error) []byte {
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: the page is not linked into the program: %v", err))
	}
	return b
}

// readPageFile returns a file of the page.
func readPageFile(name string) ([]byte, error) {
	small, err := pageFiles.ReadFile("page/dist/" + name + ".gz")
	if err != nil {
		return nil, err
	}
	z, err := gzip.NewReader(bytes.NewReader(small))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(z)
}

// servePageIndex answers r with the document that a browser opens. jobManagers are the origins that it may ask besides its own.
func servePageIndex(w http.ResponseWriter, jobManagers []string) error {
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", fmt.Sprintf("default-src 'none'; script-src 'self'; worker-src 'self'; style-src 'self'; img-src 'self' data:; connect-src %s; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
		strings.Join(append([]string{"'self'"}, jobManagers...), " ")))
	return pageIndex.Execute(w, strings.Join(jobManagers, " "))
}

// servePageFile answers r with a file that the page loads.
func servePageFile(w http.ResponseWriter, r *http.Request, name string) error {
	small, err := pageFiles.ReadFile("page/dist/" + name + ".gz")
	if err != nil {
		return api.NewError(api.ErrNotFound, "NO_SUCH_PATH", fmt.Sprintf("the page has no file %.40q", name))
	}
	sum := sha256.Sum256(small)
	h := w.Header()
	h.Set("Content-Type", mime.TypeByExtension(path.Ext(name)))
	h.Set("Cache-Control", "no-cache") // a browser asks whether its copy is current
	h.Set("Vary", "Accept-Encoding")
	h.Set("ETag", `"`+hex.EncodeToString(sum[:8])+`"`)
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(small))
		return nil
	}
	all, err := readPageFile(name)
	if err != nil {
		return err
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(all))
	return nil
}
