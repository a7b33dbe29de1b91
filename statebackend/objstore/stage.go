package objstore

import (
	"context"
	"io"
	"iter"
)

// Stager is implemented by stores that can stage objects: a staged object is durable, but invisible
// until this or another process publishes it. Sinks stage results until their checkpoint has
// completed.
type Stager interface {
	Store
	// Stage begins an object. The name must never be used for another object.
	Stage(ctx context.Context, name string) (Staging, error)
	// Publish makes the staged object of a token visible. If it is already visible, nothing
	// changes. If it is neither staged nor visible, Publish returns ErrNotFound.
	Publish(ctx context.Context, token string) error
	// NameOf returns the name that was passed to Stage for a token, by this store or by another one
	// of its kind.
	NameOf(token string) (string, error)
	// Unstage removes a staged object. It ignores published and missing ones.
	Unstage(ctx context.Context, token string) error
	// Staged returns the staged objects whose names begin with prefix. An error ends the sequence.
	Staged(ctx context.Context, prefix string) iter.Seq2[Staged, error]
}

type repeatKey struct{}

// OnRepeat returns a context with which Publish calls f with the URL of an object that it may have
// published a second time. A store without an atomic move can't tell an interrupted Publish from one
// whose object a consumer has removed since.
func OnRepeat(ctx context.Context, f func(url string)) context.Context {
	return context.WithValue(ctx, repeatKey{}, f)
}

// NoteRepeat calls the function of OnRepeat, if ctx has one.
func NoteRepeat(ctx context.Context, url string) {
	if f, ok := ctx.Value(repeatKey{}).(func(string)); ok {
		f(url)
	}
}

// Staging writes a staged object. Either Keep or Abort must be called; Abort after Keep does
// nothing.
type Staging interface {
	io.Writer
	// Keep makes the object durable and returns its token, a short text. The object must not be
	// empty.
	Keep(ctx context.Context) (token string, err error)
	// Abort discards the written data.
	Abort() error
}

// Staged describes a staged object.
type Staged struct {
	Name string
	// Token can be used for Unstage. Publish needs the token that Keep has returned.
	Token string
}
