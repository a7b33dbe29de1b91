package etcdha

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// Options configure the connection to etcd.
type Options struct {
	Endpoints []string // addresses of an external etcd, or of an embedded one
	ClusterID string   // keys are stored below /weir/{ClusterID}/
	// LeaseTTL is the time after which an unresponsive leader is replaced. The default is 3 s; etcd
	// grants at least 1 s.
	LeaseTTL    time.Duration
	DialTimeout time.Duration // default 5 s
	TLS         *tls.Config   // nil = plaintext
	Username    string        // "" if etcd has no authentication or uses the client certificate
	Password    string

	// Fatal is called when the embedded etcd can't continue, for example because the disk is full.
	// It must end the process, because etcd's guarantees no longer hold. If Fatal is nil, etcd logs
	// a line of JSON with a stack trace and exits with status 1.
	Fatal func(error)
}

// requestTimeout limits one read or transaction. An etcd without quorum does not respond at all;
// the caller decides how often to retry.
const requestTimeout = 5 * time.Second

// initialCommitTimeout is the initial timeout of a transaction. It is short because a transaction
// that was forwarded to a dying etcd leader never gets a response, and a new leader is elected
// within a second or two.
const initialCommitTimeout = 2 * time.Second

// commitTimeout is the adaptive timeout of transactions. It doubles after each timeout, up to
// requestTimeout, so that transactions succeed on an etcd that is merely slow.
type commitTimeout struct{ extra atomic.Int64 } // the amount added to initialCommitTimeout

func (p *commitTimeout) current() time.Duration {
	return initialCommitTimeout + time.Duration(p.extra.Load())
}

// update adjusts the timeout after a transaction. The parameters are the timeout that the
// transaction had, and its error.
func (p *commitTimeout) update(waited time.Duration, err error) {
	switch {
	case err == nil:
		p.extra.Store(0)
	case errors.Is(err, context.DeadlineExceeded):
		p.extra.Store(int64(min(2*waited, requestTimeout) - initialCommitTimeout))
	}
}

// Store implements ha.KV and ha.Election on etcd.
type Store struct {
	client *clientv3.Client
	prefix string
	ttl    time.Duration
	// members has all configured endpoints; the client has those in use. membersChanged ends the watch
	// of a campaign, which may be with a member that hangs.
	members        []string
	membersChanged chan struct{}

	// revision is the highest revision seen in a response. If a later request sees a lower one,
	// etcd was restored from a backup.
	revision atomic.Int64
	wentBack atomic.Bool // set permanently once etcd is found to be restored from a backup
	// changed is the revision of the last Commit that this process knows of. It never exceeds the
	// mod revision of changesKey.
	changed       atomic.Int64
	stale         staleKeys
	commitTimeout commitTimeout
	history       history
	login         *login
}

// changesKey is written by every successful Commit, so its mod revision tracks the progress of the
// metadata. The revision of etcd itself can't serve for that: after a restore with etcdutl's
// --bump-revision it is higher than before.
const changesKey = "changes"

// Internal reports whether a key returned by List is used by the Store itself, as opposed to
// holding HA metadata.
func Internal(key string) bool { return key == changesKey || strings.HasPrefix(key, leaderFolder) }

var _ ha.KV = (*Store)(nil)
var _ ha.Election = (*Store)(nil)

// Open connects to etcd. It waits for a response only if Username is set, and then returns
// ErrUnavailable if none arrives.
func Open(o Options) (*Store, error) {
	if o.LeaseTTL == 0 {
		o.LeaseTTL = 3 * time.Second
	}
	if o.DialTimeout == 0 {
		o.DialTimeout = 5 * time.Second
	}
	s, err := connect(o)
	if errors.Is(err, context.DeadlineExceeded) || codeOf(err) == codes.Unavailable || codeOf(err) == codes.DeadlineExceeded {
		err = fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open etcd at %s: %w", strings.Join(o.Endpoints, ","), err)
	}
	return s, nil
}

// connect creates the client. A login goes to all members concurrently, because the client would wait
// for a single one, which may hang.
func connect(o Options) (*Store, error) {
	if o.Username == "" || len(o.Endpoints) < 2 {
		return dial(context.Background(), o, o.Endpoints)
	}
	stores, errs := make([]*Store, len(o.Endpoints)), make([]error, len(o.Endpoints))
	cancels := make([]context.CancelFunc, len(o.Endpoints))
	ended := make(chan int)
	for i, member := range o.Endpoints {
		var ctx context.Context // of the client's whole life
		ctx, cancels[i] = context.WithCancel(context.Background())
		go func() {
			stores[i], errs[i] = dial(ctx, o, []string{member})
			ended <- i
		}()
	}
	first := -1 // the first member that accepts or refuses the login
	for range o.Endpoints {
		switch i := <-ended; {
		case first < 0 && (errs[i] == nil || refused(errs[i])):
			first = i
			for _, cancel := range slices.Concat(cancels[:i], cancels[i+1:]) {
				cancel()
			}
		case errs[i] == nil:
			_ = stores[i].Close() // it was never used
		}
	}
	if first = max(first, 0); errs[first] != nil {
		return nil, errs[first]
	}
	s := stores[first]
	s.members = slices.Clone(o.Endpoints)
	s.selectMembers(context.Background())
	return s, nil
}

// dial returns a store that uses the given members until ctx is done. It logs in if o has a user.
func dial(ctx context.Context, o Options, members []string) (*Store, error) {
	l := new(login)
	c, err := clientv3.New(clientv3.Config{
		Context: ctx, Endpoints: members, DialTimeout: o.DialTimeout, Logger: zap.NewNop(), TLS: o.TLS,
		Username: o.Username, Password: o.Password,
		DialKeepAliveTime: 2 * time.Second, DialKeepAliveTimeout: 2 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(l.intercept)},
	})
	if err != nil {
		return nil, err
	}
	s := newStore(c, o)
	s.login = l
	return s, nil
}

// ErrUnavailable means that etcd did not respond to the login.
var ErrUnavailable = errors.New("etcd does not respond")

func newStore(c *clientv3.Client, o Options) *Store {
	return &Store{
		client: c, prefix: allClusters + o.ClusterID + "/", ttl: o.LeaseTTL, login: new(login),
		members: c.Endpoints(), membersChanged: make(chan struct{}, 1),
	}
}

// Close ends the connection.
func (s *Store) Close() error {
	// The embedded client has no connection, and its Close always returns context.Canceled.
	if err := s.client.Close(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("close etcd client: %w", err)
	}
	return nil
}

// Get implements ha.KV.
func (s *Store) Get(ctx context.Context, key string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	before := s.revision.Load()
	r, err := s.client.Get(ctx, s.prefix+key)
	if err == nil {
		err = s.observe(before, r.Header)
	}
	if err != nil {
		return nil, fmt.Errorf("get %s from etcd: %w", key, err)
	}
	if len(r.Kvs) == 0 {
		return nil, fmt.Errorf("get %s from etcd: %w", key, ha.ErrNotFound)
	}
	return r.Kvs[0].Value, nil
}

// List implements ha.KV.
func (s *Store) List(ctx context.Context, prefix string) ([]ha.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	before := s.revision.Load()
	r, err := s.client.Get(ctx, s.prefix+prefix, clientv3.WithPrefix(),
		clientv3.WithSort(clientv3.SortByKey, clientv3.SortAscend))
	if err == nil {
		err = s.observe(before, r.Header)
	}
	if err != nil {
		return nil, fmt.Errorf("list %s in etcd: %w", prefix, err)
	}
	entries := make([]ha.Entry, len(r.Kvs))
	for i, kv := range r.Kvs {
		entries[i] = ha.Entry{Key: strings.TrimPrefix(string(kv.Key), s.prefix), Value: kv.Value}
	}
	return entries, nil
}

// Commit implements ha.KV with one Txn. The outer comparisons check the leader's election key, and
// that etcd has not lost a Commit that this process knows of. The conditions of t are in a nested
// Txn, so that a failed condition can be told apart from ErrFenced.
func (s *Store) Commit(ctx context.Context, lead ha.Leadership, t ha.Txn) error {
	l, ok := lead.(*leadership)
	if !ok {
		return fmt.Errorf("commit with a leadership of %T: %w", lead, ha.ErrFenced)
	}
	var conds []clientv3.Cmp
	for _, k := range t.Absent {
		conds = append(conds, clientv3.Compare(clientv3.CreateRevision(s.prefix+k), "=", 0))
	}
	for _, k := range t.Present {
		conds = append(conds, clientv3.Compare(clientv3.CreateRevision(s.prefix+k), ">", 0))
	}
	for _, e := range t.Equal {
		conds = append(conds, clientv3.Compare(clientv3.Value(s.prefix+e.Key), "=", string(e.Value)))
	}
	var ops []clientv3.Op
	for _, e := range t.Puts {
		ops = append(ops, clientv3.OpPut(s.prefix+e.Key, string(e.Value)))
	}
	for _, k := range t.Deletes {
		ops = append(ops, clientv3.OpDelete(s.prefix+k))
	}
	ops = append(ops, clientv3.OpPut(s.prefix+changesKey, ""))
	wait := s.commitTimeout.current()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	guard := clientv3.Compare(clientv3.CreateRevision(l.key), "=", l.revision)
	before, changed := s.revision.Load(), s.changed.Load()
	complete := clientv3.Compare(clientv3.ModRevision(s.prefix+changesKey), ">", changed-1)
	r, err := s.client.Txn(ctx).If(guard, complete).
		Then(clientv3.OpTxn(conds, ops, nil)).
		Else(clientv3.OpGet(s.prefix + changesKey)).
		Commit()
	s.commitTimeout.update(wait, err)
	if err != nil {
		return s.commitError(err)
	}
	if err := s.observe(before, r.Header); err != nil {
		return err
	}
	if !r.Succeeded {
		if err := s.compareChanges(changed, r.Responses[0].GetResponseRange().GetKvs()); err != nil {
			return err
		}
		return ha.ErrFenced
	}
	if !r.Responses[0].GetResponseTxn().Succeeded {
		return ha.ErrConflict
	}
	raise(&s.changed, r.Header.Revision)
	return nil
}

// Changed implements ha.KV.
func (s *Store) Changed(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	before, changed := s.revision.Load(), s.changed.Load()
	r, err := s.client.Get(ctx, s.prefix+changesKey)
	if err == nil {
		err = s.observe(before, r.Header)
	}
	if err == nil {
		err = s.compareChanges(changed, r.Kvs)
	}
	if err != nil {
		return 0, fmt.Errorf("read the last change from etcd: %w", err)
	}
	return uint64(s.changed.Load()), nil
}

// compareChanges checks kvs, the result of reading changesKey. The parameter known is the revision
// of a Commit that this process knew of before the read. If the key's mod revision is lower, etcd
// was restored from a backup.
func (s *Store) compareChanges(known int64, kvs []*mvccpb.KeyValue) error {
	at := int64(0)
	if len(kvs) > 0 {
		at = kvs[0].ModRevision
	}
	if at < known {
		s.wentBack.Store(true)
		return fmt.Errorf("%w: %w (the last change has revision %d, but there was a change at revision %d)",
			ha.ErrFenced, ha.ErrWentBack, at, known)
	}
	raise(&s.changed, at)
	return nil
}

// raise atomically sets v to the maximum of v and n.
func raise(v *atomic.Int64, n int64) {
	for old := v.Load(); old < n && !v.CompareAndSwap(old, n); old = v.Load() {
	}
}

// Revision implements ha.KV.
func (s *Store) Revision() uint64 { return uint64(max(0, s.revision.Load())) }

// observe records the revision in a response header. The parameter before is the highest revision
// that was known when the request was sent. Reads are linearizable, so a lower revision means that
// etcd was restored from a backup. From then on, observe always returns ErrWentBack.
func (s *Store) observe(before int64, h *etcdserverpb.ResponseHeader) error {
	r := h.GetRevision()
	if r < before {
		s.wentBack.Store(true)
	}
	if s.wentBack.Load() {
		return fmt.Errorf("%w: %w (revision %d after %d)", ha.ErrFenced, ha.ErrWentBack, r, before)
	}
	raise(&s.revision, r)
	return nil
}

// commitError classifies the error of a transaction. Unless etcd definitely refused the
// transaction, it may have been applied, and the error wraps ha.ErrUnknown (I4).
func (s *Store) commitError(err error) error {
	if errors.Is(err, rpctypes.ErrNoSpace) {
		// The transaction was not applied, but a retry succeeds once there is space. ErrUnknown
		// makes callers retry, as they do while etcd is unavailable.
		return fmt.Errorf("%w: %w", ha.ErrUnknown, full(s.revision.Load()))
	}
	for _, refused := range []error{
		rpctypes.ErrTooManyOps, rpctypes.ErrRequestTooLarge, rpctypes.ErrDuplicateKey,
		rpctypes.ErrPermissionDenied, rpctypes.ErrInvalidAuthToken, rpctypes.ErrUserEmpty,
	} {
		if errors.Is(err, refused) {
			return fmt.Errorf("etcd refused the transaction: %w", err)
		}
	}
	if status.Code(err) == codes.InvalidArgument {
		return fmt.Errorf("etcd refused the transaction: %w", err)
	}
	return fmt.Errorf("%w: %w", ha.ErrUnknown, err)
}

// Leader implements ha.Election.
func (s *Store) Leader(ctx context.Context) (*metapb.LeaderRecord, ha.Epoch, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	before := s.revision.Load()
	r, err := s.client.Get(ctx, s.prefix+leaderFolder, clientv3.WithFirstCreate()...)
	if err == nil {
		err = s.observe(before, r.Header)
	}
	if ends := s.client.Endpoints(); errors.Is(err, context.DeadlineExceeded) && len(ends) > 0 {
		return nil, 0, fmt.Errorf("read leader: etcd at %s does not respond: %w", strings.Join(ends, ", "), err)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read leader from etcd: %w", err)
	}
	if len(r.Kvs) == 0 {
		return nil, 0, fmt.Errorf("read leader from etcd: %w", ha.ErrNotFound)
	}
	rec := new(metapb.LeaderRecord)
	if err := proto.Unmarshal(r.Kvs[0].Value, rec); err != nil {
		return nil, 0, fmt.Errorf("decode the leader's election key (%d bytes): %w", len(r.Kvs[0].Value), err)
	}
	return rec, ha.Epoch(r.Kvs[0].CreateRevision), nil
}
