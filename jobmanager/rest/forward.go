package rest

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
)

// forwarded is the header of a request that a standby has passed on. A JobManager that does not lead either refuses it, so that two
// JobManagers with different ideas of the leader do not send it back and forth.
const forwarded = "Weir-Forwarded-For"

// dialTimeout is how long a standby tries to reach the leader.
const dialTimeout = 2 * time.Second

// leaderKey is the key of the leader's address in the context of a forwarded request.
type leaderKey struct{}

// newProxy returns the proxy of a standby for requests that the leader answers within a time. It has no retries: clients
// have.
func (s *Server) newProxy(within time.Duration) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			leader, _ := p.In.Context().Value(leaderKey{}).(string)
			p.SetURL(&url.URL{Scheme: strings.TrimSuffix(s.scheme(), "://"), Host: leader})
			p.Out.Header.Set(forwarded, addressOf(p.In))
			p.Out.Header.Set("Sec-Fetch-Site", "same-origin") // checked here; to the leader, this JobManager's pages are another origin
		},
		Transport: &http.Transport{
			DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSClientConfig: s.opts.Peers, ResponseHeaderTimeout: within,
			TLSHandshakeTimeout: dialTimeout, IdleConnTimeout: idleTimeout,
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			s.answer(w, r, api.NewError(api.ErrUnavailable, "NO_LEADER", fmt.Sprintf("this JobManager stands by, and the leader does not answer: %v", err), "try again in a moment"))
		},
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
}

// forward has the leader answer r, a request for rt.
func (s *Server) forward(w http.ResponseWriter, r *http.Request, rt route, leader string) {
	if r.Header.Get(forwarded) != "" {
		s.answer(w, r, api.NewError(api.ErrUnavailable, "NO_LEADER", "another JobManager takes this one for the leader; it stands by", "try again in a moment"))
		return
	}
	clear(w.Header())          // the leader sets the same ones
	if r.Body == http.NoBody { // so that a log can be followed; see patient
		http.NewResponseController(w).SetReadDeadline(time.Time{})
	}
	peers := s.peers
	if rt.right == submit {
		takeTime(w)
		peers = s.patientPeers
	}
	if rt.body == binary {
		r.Body = wrappedBody{&patientReader{r: r.Body, c: http.NewResponseController(w)}, r.Body}
	}
	peers.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), leaderKey{}, leader)))
}
