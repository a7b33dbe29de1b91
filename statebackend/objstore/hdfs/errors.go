package hdfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weirstream/weir/internal/base/backoff"
)

// refusal is an error that a NameNode or DataNode has returned.
type refusal struct {
	exception string // name of the Java class, without its package
	message   string // first line of the message
}

func newRefusal(exception, message string) *refusal {
	exception = exception[strings.LastIndexAny(exception, ".$")+1:]
	message, _, _ = strings.Cut(strings.TrimSpace(message), "\n")
	return &refusal{exception, strings.TrimSpace(message)}
}

func (r *refusal) Error() string {
	if r.message == "" {
		return r.exception
	}
	return r.message
}

// Is maps exceptions to errors of Go.
func (r *refusal) Is(target error) bool {
	if r.exception == "AccessControlException" && strings.Contains(r.message, "is not a directory") {
		return target == fs.ErrNotExist // the parent is a file, so the path does not exist
	}
	switch r.exception {
	case "FileNotFoundException", "ParentNotDirectoryException":
		return target == fs.ErrNotExist
	case "FileAlreadyExistsException":
		return target == fs.ErrExist
	case "AccessControlException", "AuthorizationException":
		return target == fs.ErrPermission
	case "PathIsNotEmptyDirectoryException":
		return target == syscall.ENOTEMPTY
	}
	return target == syscall.ENOTEMPTY && strings.Contains(r.message, "directory is not empty")
}

// finals are the exceptions that a retry would get again. All others may be temporary: the NameNode
// is starting, or another one is active; there is no DataNode, or none with enough space, or one
// has died.
var finals = []string{
	"FileNotFoundException", "ParentNotDirectoryException", "FileAlreadyExistsException", "AccessControlException", "AuthorizationException",
	"PathIsNotEmptyDirectoryException", "QuotaExceededException", "QuotaByStorageTypeExceededException", "IllegalArgumentException", "InvalidPathException",
	"UnsupportedOperationException", "SecurityException", "PathComponentTooLongException", "MaxDirectoryItemsExceededException",
	"UnknownCryptoProtocolVersionException", "RpcNoSuchMethodException",
}

func (r *refusal) passes() bool {
	if r.elsewhere() || r.tokenExpired() {
		return true
	}
	return !slices.ContainsFunc(finals, func(f string) bool { return strings.HasSuffix(r.exception, f) }) && !r.Is(syscall.ENOTEMPTY)
}

// elsewhere reports whether another NameNode may succeed, because this one is a standby or is
// starting.
func (r *refusal) elsewhere() bool {
	return strings.Contains(r.exception+r.message, "StandbyException") || r.exception == "ObserverRetryOnActiveException" || r.exception == "RetriableException"
}

// tokenExpired reports whether the client must authenticate again.
func (r *refusal) tokenExpired() bool { return strings.Contains(r.exception+r.message, "InvalidToken") }

// passing marks an error as temporary. errors.Is does not look into it.
type passing struct{ error }

// given marks an error in the process's settings or keys. It is permanent and says nothing about
// files.
type given struct{ error }

// errUnsupported is wrapped by errors about functions that RPC or WebHDFS does not support.
var errUnsupported = errors.New("not supported")

// definite reports whether a retry would return the same error.
func definite(err error) bool {
	switch err.(type) {
	case passing:
		return false
	case given:
		return true
	}
	for _, final := range []error{fs.ErrNotExist, fs.ErrExist, fs.ErrPermission, fs.ErrInvalid, fs.ErrClosed, syscall.ENOTEMPTY, errUnsupported} {
		if errors.Is(err, final) {
			return true
		}
	}
	var r *refusal
	return errors.As(err, &r) && !r.passes()
}

const (
	// firstPause is the first pause between retries. It doubles up to maxPause.
	firstPause, maxPause = 50 * time.Millisecond, 2 * time.Second
)

// retry calls f until it succeeds or its error is definite, for at most limit.
func retry(ctx context.Context, limit time.Duration, f func() error) error {
	late := time.Now().Add(limit)
	pause := backoff.Backoff{Initial: firstPause, Max: maxPause}
	for {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		err := f()
		if err == nil || definite(err) || time.Now().After(late) {
			return err
		}
		if cause := pause.Wait(ctx); cause != nil {
			return fmt.Errorf("%w: %w", cause, err)
		}
	}
}
