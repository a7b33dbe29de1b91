package etcdha

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirstream/weir/coordinator/ha"
)

// nearlyFull is the percentage of the quota above which Upkeep warns.
const nearlyFull = 80

// Upkeep implements ha.KV. It reports each of its requests that etcd refuses. It does not report an
// unresponsive etcd; other requests do that.
func (s *Store) Upkeep(ctx context.Context) error {
	if len(s.members) == 0 { // the embedded member compacts itself
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		r, err := s.client.Status(ctx, "")
		return s.checkQuota([]health{{status: r, statusErr: err}})
	}
	quota := s.checkQuota(s.selectMembers(ctx))
	compaction := s.compact(ctx)
	switch {
	case quota == nil:
		return compaction
	case compaction == nil || errors.Is(quota, ha.ErrFull):
		return quota
	}
	return fmt.Errorf("%w. Also, %w", compaction, quota)
}

// checkQuota returns advice for the operator if etcd is full or nearly full, or refuses to tell.
func (s *Store) checkQuota(members []health) error {
	var filling, refusal error
	for _, m := range members {
		switch r := m.status; {
		case refused(m.statusErr):
			refusal = fmt.Errorf("etcd refuses to report its size (%w), so Weir can't warn before it is full; "+
				"upgrade etcd if it is one of 3.6.0 to 3.6.11, or %s", m.statusErr, s.grantRoot())
		case m.statusErr != nil:
		case slices.ContainsFunc(r.Errors, func(e string) bool { return strings.Contains(e, "NOSPACE") }):
			return full(r.Header.GetRevision())
		case r.DbSizeQuota > 0 && r.DbSizeInUse > r.DbSizeQuota/100*nearlyFull:
			filling = fmt.Errorf("etcd uses more than %d %% of its quota of %d MiB; when that is reached, "+
				"no leader can be elected: have its history compacted (%s), or raise --quota-backend-bytes",
				nearlyFull, r.DbSizeQuota>>20, autoCompaction)
		}
	}
	if filling != nil {
		return filling
	}
	return refusal
}

// codeOf returns the gRPC code of an error of etcd's client.
func codeOf(err error) codes.Code {
	if e, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		return e.Code()
	}
	return status.Code(err)
}

// refused reports whether etcd has refused a request for a reason that does not pass by itself.
func refused(err error) bool {
	code := codeOf(err)
	return code == codes.PermissionDenied || code == codes.Unauthenticated || code == codes.InvalidArgument || code == codes.Unimplemented
}

// plainName matches the names that a shell leaves alone.
var plainName = regexp.MustCompile(`^\w[\w.@-]*$`)

// grantRoot returns the advice to give Weir's user the role that may make every request.
func (s *Store) grantRoot() string {
	user := s.client.Username
	switch {
	case user == "":
		return "run etcdctl user grant-role NAME root, with the common name of Weir's client certificate"
	case !plainName.MatchString(user):
		user = "-- '" + strings.ReplaceAll(user, "'", `'\''`) + "'"
	}
	return "run etcdctl user grant-role " + user + " root"
}

// full returns the error for an etcd that has reached its quota. It suggests compacting up to
// revision.
func full(revision int64) error {
	return ha.FullError(fmt.Sprintf("etcd has reached its quota (NOSPACE) and takes no writes. Make room:  "+
		"etcdctl compaction %d && etcdctl defrag --cluster && etcdctl alarm disarm", revision))
}
