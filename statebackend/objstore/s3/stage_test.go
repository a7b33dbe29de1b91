package s3

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weirstream/weir/statebackend/objstore"
)

var heldToken = token{Name: "x", Key: "x", Mark: "m", Held: held + "m/x", Size: 1}

// TestOtherNotFound checks that status 404 for something else does not make an object missing. A
// sink would count its results as consumed, and delete them.
func TestOtherNotFound(t *testing.T) {
	for _, code := range []string{"kms:KeyNotFound", "NoSuchAccessPoint"} {
		against(t, code, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodHead {
				w.WriteHeader(http.StatusNotFound)
			} else {
				refuse(w, http.StatusNotFound, code, "")
			}
		}, func(t *testing.T, s *Store) {
			upload := token{Name: "x", Key: "x", Mark: "m", ID: "1"}.String()
			_, opened := s.Open(t.Context(), "x")
			for name, err := range map[string]error{
				"open": opened, "delete": s.Delete(t.Context(), "x"), "copy": s.Publish(t.Context(), heldToken.String()),
				"complete": s.Publish(t.Context(), upload), "abort": s.Unstage(t.Context(), upload),
			} {
				if err == nil || errors.Is(err, objstore.ErrNotFound) || !strings.Contains(err.Error(), code) {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
}

// dyingBucket has the objects of heldToken, and refuses all requests after a number of them.
type dyingBucket struct {
	objects map[string]bool
	left    int // requests until it refuses them; negative means no limit
	copies  int
}

func (b *dyingBucket) serve(w http.ResponseWriter, r *http.Request) {
	if b.left == 0 {
		refuse(w, http.StatusBadRequest, "Dead", "")
		return
	}
	b.left--
	key, source := r.URL.Path, r.Header.Get("X-Amz-Copy-Source")
	switch {
	case r.Method == http.MethodDelete:
		delete(b.objects, key)
	case r.Method == http.MethodHead && b.objects[key]:
		w.Header().Set("X-Amz-Meta-"+tagKey, heldToken.Mark)
	case r.Method == http.MethodHead:
		w.WriteHeader(http.StatusNotFound)
	case source != "" && !b.objects[source]:
		refuse(w, http.StatusNotFound, "NoSuchKey", "")
	case source != "":
		b.objects[key] = true
		b.copies++
		fmt.Fprint(w, "<CopyObjectResult/>")
	case b.objects[key] && r.Header.Get("If-None-Match") == "*":
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed", "")
	default:
		b.objects[key] = true
	}
}

// TestInterruptedCopy interrupts Publish after each request, and repeats it. The object is copied
// once, or twice with a warning if a consumer has removed it in between.
func TestInterruptedCopy(t *testing.T) {
	for requests := range 5 {
		for _, consumed := range []bool{false, true} {
			b := &dyingBucket{objects: map[string]bool{"/bucket/" + heldToken.Held: true}, left: requests}
			against(t, fmt.Sprint(requests, consumed), b.serve, func(t *testing.T, s *Store) {
				var repeated string
				ctx := objstore.OnRepeat(t.Context(), func(url string) { repeated = url })
				_ = s.Publish(ctx, heldToken.String())
				if b.left = -1; consumed {
					delete(b.objects, "/bucket/x")
				}
				if err := s.Publish(ctx, heldToken.String()); err != nil && (!consumed || !errors.Is(err, objstore.ErrNotFound)) {
					t.Fatal(err)
				}
				copies := 1
				if requests == 2 && consumed {
					copies = 2
				}
				warned := repeated == "s3://bucket/x"
				if b.copies != copies || warned != (copies == 2 || requests == 1) {
					t.Errorf("%d copies, and %q is reported", b.copies, repeated)
				}
				if delete(b.objects, "/bucket/x"); len(b.objects) > 0 {
					t.Errorf("%v are left", b.objects)
				}
			})
		}
	}
}
