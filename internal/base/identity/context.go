package identity

import "context"

type nameKey struct{}

// WithName returns a context that carries the name of the token that authenticated a request.
func WithName(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, nameKey{}, name)
}

// NameIn returns the token name that WithName has stored in ctx, or "" if there is none.
func NameIn(ctx context.Context) string {
	name, _ := ctx.Value(nameKey{}).(string)
	return name
}

type allowListKey struct{}

// WithAllowList returns a context for a request that does not name the binary that it may start.
// check returns an error unless the binary with a SHA-256 may run.
func WithAllowList(ctx context.Context, check func(sum []byte) error) context.Context {
	return context.WithValue(ctx, allowListKey{}, check)
}

// CheckAllowed calls the function that WithAllowList has stored in ctx, if there is one.
func CheckAllowed(ctx context.Context, sum []byte) error {
	if check, ok := ctx.Value(allowListKey{}).(func([]byte) error); ok {
		return check(sum)
	}
	return nil
}
