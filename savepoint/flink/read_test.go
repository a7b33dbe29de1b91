package flink_test

import (
	"archive/zip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/savepoint/flink"
)

// openSample opens the canonical savepoint that the tests of package checkpoint describe.
func openSample(t *testing.T) *flink.Snapshot {
	t.Helper()
	archive, err := zip.OpenReader("../../internal/snapshot/flink/checkpoint/testdata/samples.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	dir := t.TempDir()
	files, err := fs.Sub(archive, "canonical")
	if err := errors.Join(err, os.CopyFS(dir, files)); err != nil {
		t.Fatal(err)
	}
	s, err := flink.Open(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func readerOf(t *testing.T, s *flink.Snapshot, uid string) *flink.Reader {
	t.Helper()
	r, err := s.Operator(uid)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRead(t *testing.T) {
	type account struct {
		Cents int64 `weir:"was=balance"`
		Note  *string
	}
	ctx, s := t.Context(), openSample(t)
	r := readerOf(t, s, "accounts")
	var got []string
	add := func(user string, parts ...any) error {
		if user == "ann" || user == "bob" {
			got = append(got, strings.TrimSpace(fmt.Sprintln(user, parts)))
		}
		return nil
	}
	err := errors.Join(
		r.Values(ctx, "account", func(user string, a account) error { return add(user, "account", a.Cents, a.Note != nil) }),
		r.Values(ctx, "most", func(user string, n int) error { return add(user, "most", n) }),
		r.Values(ctx, "last", func(user string, n int64) error { return add(user, "last", n) }),
		r.Values(ctx, "last", func(user string, b []byte) error { return add(user, "last", b) }),
		r.Lists(ctx, "amounts", func(user string, all []int64) error { return add(user, "amounts", all) }),
		r.Maps(ctx, "notes", func(user string, at int64, note *string) error { return add(user, "notes", at, note != nil) }),
		r.Timers(ctx, "_timer_state/processing_user-timers", func(user string, at int64) error { return add(user, "timer", at) }),
		readerOf(t, s, "secrets").Values(ctx, "secret", func(_ int64, b []byte) error { return add("ann", "secret", len(b) > 0) }),
	)
	slices.Sort(got)
	want := []string{
		"ann [account 15 true]", "ann [amounts [10 5]]", "ann [last 5]", "ann [last [0 0 0 0 0 0 0 5]]", "ann [most 10]",
		"ann [notes 1000 true]", "ann [notes 61000 true]", "ann [secret true]", "ann [timer 4102444800000]",
		"bob [account 64 false]", "bob [amounts [20 44]]", "bob [last 44]", "bob [last [0 0 0 0 0 0 0 44]]", "bob [most 44]",
		"bob [notes 2000 false]", "bob [notes 62000 false]",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
}

func skip[K, V any](K, V) error { return nil }

func TestReadRefuses(t *testing.T) {
	type noPointer struct {
		Balance int64
		Note    string
	}
	ctx, s := t.Context(), openSample(t)
	r, secrets := readerOf(t, s, "accounts"), readerOf(t, s, "secrets")
	_, noOperator := s.Operator("acounts")
	kryo := secrets.Values(ctx, "secret", skip[int64, struct{ N int64 }])
	for _, c := range []struct {
		err  error
		want string
	}{
		{noOperator, `no operator "acounts"; it has ["accounts"`},
		{r.Values(ctx, "nope", skip[string, int]), `no keyed state "nope"`},
		{r.Values(ctx, "amounts", skip[string, int]), "is of the kind list, not value"},
		{r.Values(ctx, "most", skip[int, int]), ": the key: "},
		{r.Values(ctx, "account", skip[string, noPointer]), `state "account", key "bob": the value: `},
		{r.Values(ctx, "account", skip[string, struct{ Balance int64 }]), "note"},
		{readerOf(t, s, "windows").Timers(ctx, "_timer_state/event_window-timers", skip[string, int64]), "not only for each key"},
		{secrets.Lists(ctx, "secrets", skip[int64, [][]byte]), "can't be told apart"},
		{kryo, "Samples$Secret"},
	} {
		if c.err == nil || !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("got %v, want an error with %q", c.err, c.want)
		}
	}
	if !errors.Is(kryo, savepoint.ErrForeign) {
		t.Errorf("%v is no ErrForeign", kryo)
	}
}
