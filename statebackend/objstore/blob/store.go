package blob

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
)

// Store is a part of a bucket: the objects whose keys begin with the path of its location.
type Store struct {
	bucket   Bucket
	location string
	prefix   string // of all keys; it is empty or ends in a slash
	browsing bool   // whether names of other programs are accepted
}

// New returns the store at a location, scheme://host/path, whose host is bucket. It sends no
// request.
func New(bucket Bucket, location string) *Store {
	_, rest, _ := strings.Cut(location, "://")
	_, prefix, _ := strings.Cut(rest, "/")
	if prefix != "" {
		prefix += "/"
	}
	return &Store{bucket: bucket, location: location, prefix: prefix}
}

// URL implements objstore.Store.
func (s *Store) URL() string { return s.location }

// Browse implements objstore.Browser.
func (s *Store) Browse() objstore.Store {
	b := *s
	b.browsing = true
	return &b
}

// Open implements objstore.Store.
func (s *Store) Open(ctx context.Context, name string) (objstore.Reader, error) {
	begin := objstore.Begin
	if s.browsing {
		begin = objstore.BeginForeign
	}
	if err := begin(ctx, "open", name); err != nil {
		return nil, err
	}
	o, err := s.bucket.Open(ctx, s.prefix+name, objstore.TailLimit(ctx, TailSize))
	if err != nil {
		return nil, fmt.Errorf("open object %s: %w", name, objstore.Unread(err))
	}
	return NewReader(ctx, name, o), nil
}

// Delete implements objstore.Store.
func (s *Store) Delete(ctx context.Context, names ...string) error {
	if err := DeleteEach(ctx, names, s.delete); err != nil {
		return err
	}
	return s.prune(ctx, names)
}

func (s *Store) delete(ctx context.Context, name string) error {
	if err := s.bucket.Delete(ctx, s.prefix+name); err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("delete object %s: %w", name, err)
	}
	return nil
}

// maxDeletes is the number of objects that are deleted concurrently.
const maxDeletes = 16

// DeleteEach implements objstore.Store.Delete with a function that deletes one object.
func DeleteEach(ctx context.Context, names []string, remove func(ctx context.Context, name string) error) error {
	errs := make([]error, len(names))
	var wg sync.WaitGroup
	limit := make(chan struct{}, maxDeletes)
	for i, name := range names {
		limit <- struct{}{}
		wg.Go(func() {
			defer func() { <-limit }()
			if errs[i] = objstore.Begin(ctx, "delete", name); errs[i] == nil {
				errs[i] = remove(ctx, name)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// List implements objstore.Store.
func (s *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Info, error] {
	if !s.browsing {
		return s.list(ctx, prefix, func(name string) bool { return objstore.ValidName(name) == nil })
	}
	return s.list(ctx, prefix, func(name string) bool {
		// Consoles and mounts create an object for each folder, whose key ends in a slash.
		return name != "" && !strings.HasSuffix(name, "/") && !strings.Contains("/"+name, "/"+stagedFolder)
	})
}

// list returns the objects that begin with prefix and that keep accepts.
func (s *Store) list(ctx context.Context, prefix string, keep func(name string) bool) iter.Seq2[objstore.Info, error] {
	return func(yield func(objstore.Info, error) bool) {
		fail := func(err error) { yield(objstore.Info{}, fmt.Errorf("list objects %q: %w", prefix, err)) }
		if err := context.Cause(ctx); err != nil {
			fail(err)
			return
		}
		for o, err := range s.bucket.List(ctx, s.prefix+prefix) {
			if err != nil {
				fail(err)
				return
			}
			if o.Name = strings.TrimPrefix(o.Name, s.prefix); keep(o.Name) && !yield(o, nil) {
				return
			}
		}
	}
}

// probePrefix begins the keys of Probe's objects. It is not valid in names, so List omits them.
const probePrefix = ".weir-probe-"

// cleanupTimeout limits requests that remove or look up objects after their caller has given up.
const cleanupTimeout = 10 * time.Second

// Probe implements objstore.Prober. It makes all requests that a checkpoint needs, and checks that
// an existing object is not overwritten.
func (s *Store) Probe(ctx context.Context) (err error) {
	if err := s.begin(ctx, "create", "probe"); err != nil { // the location must be a valid key, too
		return err
	}
	key := s.prefix + probePrefix + rand.Text()
	// The key is random, so a conflict can only be with an earlier attempt of the same request.
	if err := s.bucket.Put(ctx, key, "first", nil); err != nil && !errors.Is(err, objstore.ErrExists) {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		if derr := s.bucket.Delete(ctx, key); err == nil && !errors.Is(derr, objstore.ErrNotFound) {
			err = derr
		}
	}()
	switch err := s.bucket.Put(ctx, key, "second", nil); {
	case err == nil:
		return fmt.Errorf("the server of %s ignores preconditions and overwrites objects: %w",
			s.location, objstore.ErrOverwrites)
	case !errors.Is(err, objstore.ErrExists):
		return err
	}
	if _, err := s.bucket.Tag(ctx, key); err != nil {
		return err
	}
	for _, err := range s.bucket.List(ctx, key) {
		if err != nil {
			return err
		}
	}
	return nil
}
