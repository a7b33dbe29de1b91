package http

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/operator"
)

// restore is resolve for an attempt. On a copy, a stream that the program does not name any more
// continues at the only URL that differs from it in nothing but its server.
func (all addresses) restore(old position, onCopy bool) (a *address, p position, moved bool) {
	a, p = all.resolve(old)
	if a != nil || !onCopy || old.Unused || p.Shared || isWebSocket(p.URL) {
		return a, p, false
	}
	found := slices.DeleteFunc(slices.Clone(all), func(a *address) bool {
		return isWebSocket(a.url) || hostPart.ReplaceAllString(a.shown, "") != hostPart.ReplaceAllString(p.URL, "")
	})
	if len(found) != 1 {
		return nil, p, false
	}
	p = found[0].start()
	p.Last = old.Last
	return found[0], p, true
}

// checkCopy refuses a recovery in which it is unclear which URL continues a stream of the snapshot.
// A drill may read other streams, because its results do not count.
func (e *enumerator) checkCopy(state [][]byte) error {
	continued := map[*address]bool{}
	dropped := ""
	for _, b := range state {
		old, err := decodePosition(b)
		if err != nil {
			return err
		}
		a, p, _ := e.addresses.restore(old, true)
		switch {
		case continued[a]:
			return errUnclear(a, "several streams")
		case a != nil:
			continued[a] = true
		case !old.Unused && !isWebSocket(p.URL):
			dropped = p.URL
		}
	}
	for _, a := range e.addresses {
		if dropped != "" && !continued[a] && !isWebSocket(a.url) && !e.c.Drill {
			return errUnclear(a, dropped)
		}
	}
	return nil
}

func errUnclear(a *address, original string) error {
	return operator.Fatal(fmt.Errorf("%s may be a copy of %s in the snapshot, so its events could count twice; recover the job with the snapshot's URLs, "+
		"even if they do not respond, and then point their host names to the copies, or upgrade the job to read other URLs from their start", a.shown, original))
}
