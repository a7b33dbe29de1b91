package http_test

import (
	"bytes"
	"fmt"
	"io/fs"
	nethttp "net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/http"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/weirtest"
)

// TestEnvSecret: a value of Env.Secret in a URL is in no savepoint, and may change.
func TestEnvSecret(t *testing.T) {
	web := httptest.NewServer(nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		if last := r.Header.Get("Last-Event-ID"); len(last) < len(r.URL.Path)-len("/made-up-") {
			fmt.Fprintf(w, "id: %sx\ndata:\n\n", last)
		}
	}))
	defer web.Close()
	dir := t.TempDir()
	t.Setenv(weirpb.EnvSecrets, dir)
	var from []weirtest.Option
	for _, id := range []string{"x", "xx"} {
		if err := os.WriteFile(filepath.Join(dir, "token"), []byte("made-up-"+id), 0o600); err != nil {
			t.Fatal(err)
		}
		var got []http.Event
		j := weirtest.Run(t, func(env *weir.Env) error {
			printed(web.URL + "/" + env.Secret("token"))(env)
			return nil
		}, append(from, weirtest.Capture("in-print", &got), weirtest.Setting("execution.checkpointing.interval", "50 ms"))...)
		j.AwaitCaptured("in-print", 1)
		stopped, _ := j.Stop()
		from = []weirtest.Option{weirtest.From(stopped)}
		if len(got) != 1 || got[0].ID != id {
			t.Errorf("read %q, want the event %s", got, id)
		}
		if err := filepath.WalkDir(stopped.Path, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			b, err := os.ReadFile(path)
			if bytes.Contains(b, []byte("made-up")) {
				t.Errorf("the secret is in %s", path)
			}
			return err
		}); err != nil {
			t.Error(err)
		}
	}
}
