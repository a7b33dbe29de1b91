package weir_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/operator"
)

// TestSecret: build gets the value of a secret where the job runs, and the plan never has it.
func TestSecret(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("WEIR_SECRETS_DIR", dir)
	if err := os.WriteFile(filepath.Join(dir, "db-password"), []byte("s3cret \n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var got string
	build := func(name string) func(env *weir.Env) error {
		return func(env *weir.Env) error {
			got = env.Secret(name)
			env.From("numbers", generator.Range(1, func(i uint64) uint64 { return i }))
			return nil
		}
	}
	none := func(string) string { return "" }
	plan, _, err := weir.ProgramFor(nil, none, build("db-password"))
	if err != nil || got != "s3cret " {
		t.Fatalf("%q, %v", got, err)
	}
	if b, err := proto.Marshal(plan); err != nil || strings.Contains(string(b), "s3cret") {
		t.Errorf("the plan has the secret (%v)", err)
	}
	for name, want := range map[string]string{"nothing": `secret "nothing" is not on this host`, "../db-password": "must be that of a file", "": "must be that of a file"} {
		if _, _, err := weir.ProgramFor(nil, none, build(name)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", name, err)
		}
	}
	t.Setenv(weir.EnvPlan, "/dev/null") // as `weir run` plans a job on a host without the secret
	if _, _, err := weir.ProgramFor(nil, none, build("nothing")); err != nil || got != "" {
		t.Errorf("planned only: %q, %v", got, err)
	}
}

// leakingSink passes its address, which has a secret, to everything that shows a text.
type leakingSink struct {
	address string
	rt      *operator.Runtime
}

func (s leakingSink) NewWriter(setup *weir.Setup) (weir.Writer[uint64], error) {
	s.rt = setup.Runtime()
	return s, nil
}

func (s leakingSink) Write(uint64) error {
	s.rt.Log.With("with", s.address).Info("at "+s.address, "error", errors.New(s.address), "bytes", []byte(s.address),
		slog.Group("group", "struct", struct{ URL string }{s.address}))
	s.rt.Warn("chat", "lost at "+s.address)
	return operator.Fatal(errors.New("404 from " + s.address))
}

// TestLocalModeShowsWarningsButNoSecrets checks stderr with and without the runtime's log.
func TestLocalModeShowsWarningsButNoSecrets(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("WEIR_SECRETS_DIR", dir)
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte("made-up-token\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(ctx context.Context, level string, build func(env *weir.Env) error, want ...string) {
		t.Helper()
		var stdout, stderr strings.Builder
		weir.RunMain(ctx, build, nil, nil, func(name string) string { return map[string]string{weir.EnvLog: level}[name] }, &stdout, &stderr)
		for _, text := range want {
			if got := stderr.String(); !strings.Contains(got, text) || strings.Contains(got, "made-up") {
				t.Errorf("want %q and no secret in:\n%s", text, got)
			}
		}
	}
	build := func(env *weir.Env) error {
		env.From("numbers", generator.Range(1, func(i uint64) uint64 { return i })).To("chat", leakingSink{address: "/hooks/" + env.Secret("token")})
		return nil
	}
	run(t.Context(), "", build, "warning: chat[0]: lost at /hooks/***\n", "404 from /hooks/***")
	run(t.Context(), "debug", build, "with=/hooks/*** error=/hooks/*** bytes=/hooks/*** group.struct={URL:/hooks/***}")
	run(t.Context(), "", func(env *weir.Env) error { return errors.New("bad " + env.Secret("token")) }, "error: bad ***")
}
