package objstore

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strings"
	"sync"
)

// A location is the canonical form of a store's address: the absolute path of a folder in the local
// file system, or scheme://host/path without a slash at the end (see Root).

// Forms lists the forms of locations, for messages.
const Forms = "a path, file:///path, s3://bucket/path, gs://bucket/path, az://container/path or hdfs://host:port/path"

// openers has the functions that open stores, by scheme.
var openers struct {
	sync.Mutex
	byScheme map[string]func(location string) (Store, error)
}

// Register sets the function with which Parse and OpenExisting open locations of a scheme. A later
// call replaces it: a process registers again after it has received its settings.
func Register(scheme string, open func(location string) (Store, error)) {
	openers.Lock()
	defer openers.Unlock()
	if openers.byScheme == nil {
		openers.byScheme = map[string]func(string) (Store, error){}
	}
	openers.byScheme[scheme] = open
}

// Parse opens the store at uri for writing. uri is a path, file:///path (whose folder is created)
// or a location with a registered scheme. Use OpenExisting for reading.
func Parse(uri string) (Store, error) {
	at, err := Locate(uri)
	if err != nil {
		return nil, err
	}
	if IsLocal(at) {
		return OpenFS(at)
	}
	return openRemote(at)
}

// OpenExisting opens the store at uri as Parse does, but creates no folder. It returns ErrNotFound
// if the folder does not exist. For stores without folders, opening an object returns that error.
// The caller must close the store.
func OpenExisting(uri string) (Store, error) {
	at, err := Locate(uri)
	if err != nil {
		return nil, err
	}
	if !IsLocal(at) {
		return openRemote(at)
	}
	s, err := openRoot(at)
	if err != nil {
		return nil, fsErrorOf(err)
	}
	return s, nil
}

// OpenShared is like OpenExisting, for a folder that exists on another host. If it is missing on
// this host, a file system is not mounted. So the error is not ErrNotFound, which would mean that
// the objects are lost. Stalled reports calls that hang in the folder.
func OpenShared(uri string) (Store, error) {
	defer sharedCalls.end(sharedCalls.begin())
	s, err := OpenExisting(uri)
	if local, ok := s.(*FS); ok {
		local.calls = &sharedCalls
	}
	if errors.Is(err, ErrNotFound) {
		return nil, fmt.Errorf("this host has no folder %s: mount the file system that all hosts share", uri)
	}
	return s, err
}

// opener returns the function that is registered for a scheme, or nil.
func opener(scheme string) func(location string) (Store, error) {
	openers.Lock()
	defer openers.Unlock()
	return openers.byScheme[scheme]
}

func openRemote(at string) (Store, error) {
	scheme, _, _ := strings.Cut(at, ":")
	if open := opener(scheme); open != nil {
		return open(at)
	}
	err := fmt.Errorf("storage location %q: this program has no store for %s://", at, scheme)
	if line := MissingImport(at, nil); line != "" {
		err = fmt.Errorf("%w; add this line to it, and run `go mod tidy`: %s", err, line)
	}
	return nil, err
}

// Locate returns the location for uri, which has one of the Forms.
func Locate(uri string) (string, error) {
	if uri == "" {
		return "", errors.New("storage location is empty: want a path or file:///path")
	}
	if strings.IndexByte(uri, 0) >= 0 {
		return "", fmt.Errorf("storage location %q contains a NUL byte", uri)
	}
	scheme, _, ok := strings.Cut(uri, ":")
	if !ok || strings.ContainsAny(scheme, "/\\.") {
		return filepath.Abs(uri)
	}
	u, err := url.Parse(uri)
	if err != nil {
		return "", fmt.Errorf("storage location %q is not a URL", Redact(uri))
	}
	if u.Scheme != "file" {
		return locateRemote(Redact(uri), u)
	}
	if u.Host != "" && u.Host != "localhost" || u.RawQuery != "" || u.Fragment != "" || u.Opaque != "" || !strings.HasPrefix(u.Path, "/") {
		return "", fmt.Errorf("storage location %q: want file:///path, without host, query or fragment", uri)
	}
	return filepath.Clean(u.Path), nil
}

func locateRemote(uri string, u *url.URL) (string, error) {
	root, err := Root(u)
	if err != nil {
		return "", fmt.Errorf("storage location %q %w", uri, err)
	}
	if root == "" {
		return "", fmt.Errorf("storage location %q: scheme %q is not supported: want %s", uri, u.Scheme, Forms)
	}
	below := strings.Trim(path.Clean("/"+u.Path), "/")
	if below == "" {
		return root, nil
	}
	if err := ValidName(below); err != nil {
		return "", fmt.Errorf("storage location %q: %w", uri, err)
	}
	return root + "/" + below, nil
}

// LocalPath returns the absolute path for uri, or an error if uri is not a folder in the local file
// system.
func LocalPath(uri string) (string, error) {
	at, err := Locate(uri)
	if err == nil && !IsLocal(at) {
		err = fmt.Errorf("storage location %q is not a folder of this file system", uri)
	}
	if err != nil {
		return "", err
	}
	return at, nil
}

// IsLocal reports whether a location is a folder in the local file system.
func IsLocal(location string) bool { return !strings.Contains(location, "://") }

// Join returns the location of names below location.
func Join(location string, names ...string) string {
	if IsLocal(location) {
		return filepath.Join(append([]string{location}, names...)...)
	}
	return strings.TrimSuffix(location, "/") + "/" + path.Join(names...)
}

// Parent returns the location that contains location. For a root it returns the root itself.
func Parent(location string) string {
	if IsLocal(location) {
		return filepath.Dir(location)
	}
	scheme, below, _ := strings.Cut(location, "://")
	if i := strings.LastIndexByte(below, '/'); i >= 0 {
		return scheme + "://" + below[:i]
	}
	return location
}
