package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/weirstream/weir/internal/base/backoff"
)

// ender commits and aborts transactions by their transactional ids, also those that other processes
// began.
type ender struct {
	client *kgo.Client
	second bool // the cluster uses the second protocol of transactions; see bumpsEpochs
	// singleStep is set if each abort raises the epoch only by one, as it does since Kafka 4.1.
	singleStep bool
	// timeout is sent when a transactional id is taken over, because the request needs one. Brokers
	// limit it.
	timeout time.Duration
	// timeouts has the timeouts in ms with which the restored ids were registered, if they are known.
	timeouts map[string]int32
	// committed is called by commit for each transaction that is or may be committed.
	committed func(prepared)
}

func newEnder(s *session, timeout time.Duration) (*ender, error) {
	client, err := s.connect(keepConnections())
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = "weir"
	req.ClientSoftwareVersion = "1"
	features, err := req.RequestWith(s.rt.Context, client)
	if err != nil {
		client.Close()
		return nil, fmt.Errorf("ask Kafka for its features: %w", err)
	}
	if bumpsEpochs(features) {
		// Brokers do not tell their release. Kafka 4.1 has added version 2 of this request.
		version, _ := kversion.FromApiVersionsResponse(features).LookupMaxKeyVersion(int16(kmsg.ListTransactions))
		return &ender{client: client, second: true, singleStep: version >= 2, timeout: timeout}, nil
	}
	// A broker takes version 5 of EndTxn as a promise that the client follows the second protocol,
	// even if the cluster has not been switched to it.
	client.Close()
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.EndTxn), 4)
	if client, err = s.connect(keepConnections(), kgo.MaxVersions(versions)); err != nil {
		return nil, err
	}
	return &ender{client: client, timeout: timeout}, nil
}

// bumpsEpochs reports whether the cluster has the second protocol of transactions (KIP-890),
// in which each end raises the producer's epoch.
func bumpsEpochs(resp *kmsg.ApiVersionsResponse) bool {
	for _, f := range resp.FinalizedFeatures {
		if f.Name == "transaction.version" {
			return f.MaxVersionLevel >= 2
		}
	}
	return false
}

// endsRaiseEpoch reports whether the sink uses the second protocol, which ClientOptions can prevent.
func (e *ender) endsRaiseEpoch() bool {
	versions, _ := e.client.OptValue(kgo.MaxVersions).(*kversion.Versions)
	if versions == nil {
		return e.second
	}
	version, _ := versions.LookupMaxKeyVersion(int16(kmsg.EndTxn))
	return e.second && version >= 5
}

// maxParallel limits how many transactions are ended at the same time. After a restore one subtask
// ends those of all subtasks.
const maxParallel = 16

// These are Kafka's names for states of a transactional id.
const (
	ongoing = "Ongoing" // it has an open transaction
	empty   = "Empty"   // it has had none since it was last registered

	completeCommit = "CompleteCommit"
	completeAbort  = "CompleteAbort"
)

// each calls do for 0 to n-1, up to maxParallel at the same time.
func each(n int, do func(i int)) {
	var wait sync.WaitGroup
	places := make(chan struct{}, maxParallel)
	for i := range n {
		places <- struct{}{}
		wait.Go(func() {
			do(i)
			<-places
		})
	}
	wait.Wait()
}

// commit commits all transactions. A repeated commit changes nothing. For a transaction that the
// brokers have or may have aborted it calls lost, and returns its error. own reports whether this
// attempt has begun a transaction.
func (e *ender) commit(ctx context.Context, all []prepared, own func(name string) bool, lost func(p prepared, why string) error) error {
	errs := make([]error, len(all))
	each(len(all), func(i int) { errs[i] = e.end(ctx, all[i], true) })
	for i, p := range all {
		why, err := e.whyLost(ctx, p, own(p.Name), errs[i])
		if err == nil && why != "" {
			err = lost(p, why)
		}
		if err != nil {
			return err
		}
		if why == "" || why == fenced {
			e.committed(p)
		}
	}
	return nil
}

// end asks the coordinator of the transaction to commit or abort it.
func (e *ender) end(ctx context.Context, p prepared, commit bool) error {
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = p.Name, p.ProducerID, p.Epoch, commit
	return retryConcurrent(ctx, func() (int16, error) {
		resp, err := req.RequestWith(ctx, e.client)
		if err != nil {
			return 0, err
		}
		return resp.ErrorCode, nil
	})
}

// retryConcurrent repeats ask while the broker responds that the transaction is just being ended,
// which takes milliseconds.
func retryConcurrent(ctx context.Context, ask func() (code int16, err error)) error {
	poll := backoff.Backoff{Initial: 5 * time.Millisecond, Max: 40 * time.Millisecond}
	for {
		code, err := ask()
		if err != nil {
			return err
		}
		if err = kerr.ErrorForCode(code); !errors.Is(err, kerr.ConcurrentTransactions) {
			return err
		}
		if err := poll.Wait(ctx); err != nil {
			return err
		}
	}
}

// forgotten is the reason if the brokers no longer know whether a transaction was committed.
const forgotten = "the brokers do not know any more whether it was: its transactional id was idle for longer than their transactional.id.expiration.ms (look for its records in the topic)"

// ambiguous is the reason if the brokers' response fits a transaction and also its successor.
const ambiguous = "the brokers have aborted it, or a later transaction with the same id (look for its records in the topic)"

// fenced is the reason if the id was registered again, which hides how its last transaction has ended.
const fenced = "its transactional id was registered again. If that was done to terminate the transaction, as with Kafka's " +
	"kafka-transactions.sh forceTerminateTransaction, its records are lost; after a commit it is harmless (look for its records in the topic)"

// wasFenced reports whether the state of an id fits a termination of p. A termination aborts p and
// registers the id, which raises the epoch by two. After a commit, the sink causes that state only if
// it is interrupted between two requests; see transactions.begin and Close. A repeated termination
// raises the epoch further, and so does one in Kafka 4.0. Then only the timeout shows that another
// client has registered the id.
func (e *ender) wasFenced(p prepared, d *kadm.DescribedTransaction) bool {
	timeout, known := e.timeouts[p.Name]
	raised := d.ProducerID == p.ProducerID && d.ProducerEpoch == p.Epoch+2
	return d.State == empty && (raised || known && d.TimeoutMillis != timeout)
}

func abortedIn(state string) string { return fmt.Sprintf("the brokers have aborted it (%s)", state) }

// abandoned reports whether a transaction whose id was not used again is neither open nor committed.
func abandoned(p prepared, d *kadm.DescribedTransaction) bool {
	open := d.State == ongoing && d.ProducerID == p.ProducerID && d.ProducerEpoch == p.Epoch
	return !open && !strings.HasSuffix(d.State, "Commit")
}

// firstAbandoned asks the brokers about transactions whose ids were not used again. It returns the first
// that can't be committed, with the state of its id, or "" if the brokers report none in time.
func (e *ender) firstAbandoned(ctx context.Context, all []prepared) (p prepared, state string) {
	var names []string
	for _, p := range all {
		names = append(names, p.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	described, _ := kadm.NewClient(e.client).DescribeTransactions(ctx, names...) // old brokers do not support the request
	for _, p := range all {
		if d, ok := described[p.Name]; ok && d.Err == nil && abandoned(p, &d) {
			return p, d.State
		}
	}
	return prepared{}, ""
}

// whyLost finds out why the brokers refused to commit a transaction. why is "" if it was committed
// before or refusal is nil, and otherwise the reason why it never will be.
func (e *ender) whyLost(ctx context.Context, p prepared, own bool, refusal error) (why string, err error) {
	if refusal == nil {
		return "", nil
	}
	known := (*kerr.Error)(nil)
	if !errors.As(refusal, &known) {
		return "", fmt.Errorf("commit transaction %s: %w", p.Name, refusal)
	}
	all, err := kadm.NewClient(e.client).DescribeTransactions(ctx, p.Name)
	if err != nil {
		return "", fmt.Errorf("commit transaction %s: %w; then, ask for its state: %w", p.Name, refusal, err)
	}
	d := all[p.Name]
	switch {
	case errors.Is(d.Err, kerr.TransactionalIDNotFound):
		return forgotten, nil
	case d.Err != nil:
		return "", fmt.Errorf("commit transaction %s: %w; then, ask for its state: %w", p.Name, refusal, d.Err)
	case own && abandoned(p, &d):
		return abortedIn(d.State), nil
	}
	why, over := outcome(p, &d, e.second)
	switch {
	case !over:
		return "", fmt.Errorf("commit transaction %s: %w", p.Name, refusal)
	case why == "" && e.wasFenced(p, &d):
		return fenced, nil
	}
	return why, nil
}

// outcome derives the result of a transaction from the current state of its transactional id. over
// is false while the transaction is open. why is "" if it was committed, and otherwise the reason
// why it never will be.
//
// With the second protocol each end raises the epoch by one, and in some versions (4.0) an abort
// after the timeout by two. The next use of the id follows only a commit (see names), and has the
// epoch that the commit has left. If Weir aborts that transaction, it raises the epoch once more: see
// fence. With the first protocol only an abort after the timeout raises the epoch. A new client raises
// it by three: see transactions.begin. After its last epoch a producer gets a new id, with epoch 0,
// when its transaction ends.
func outcome(p prepared, d *kadm.DescribedTransaction, second bool) (why string, over bool) {
	same, aborted := d.ProducerID == p.ProducerID, strings.HasSuffix(d.State, "Abort")
	switch {
	case aborted && same && d.ProducerEpoch == p.Epoch+2:
		return ambiguous, true
	case aborted && same && d.ProducerEpoch < p.Epoch+2, aborted && !same && d.ProducerEpoch == 0:
	case !same, d.ProducerEpoch > p.Epoch+1, strings.HasSuffix(d.State, "Commit"):
		return "", true
	case d.State == ongoing:
		return "", second && d.ProducerEpoch > p.Epoch
	}
	return abortedIn(d.State), true
}

// abort aborts the open transactions whose ids match, and returns their number. If some brokers
// can't be asked, or some partitions have no leader, it aborts the others and returns an error.
func (e *ender) abort(ctx context.Context, match func(name string) bool) (n int, err error) {
	open, err := kadm.NewClient(e.client).ListTransactions(ctx, nil, []string{ongoing})
	if err != nil {
		err = fmt.Errorf("list transactions: %w", err)
	}
	left := slices.DeleteFunc(open.TransactionalIDs(), func(name string) bool { return open[name].State != ongoing || !match(name) })
	// A fence that is cut off after its first request leaves an epoch that outcome finds ambiguous.
	lingering, cancel := linger(ctx)
	defer cancel()
	errs := make([]error, len(left))
	each(len(left), func(i int) {
		err := e.checkLeaders(ctx, left[i])
		if err == nil {
			err = e.fence(lingering, left[i])
		}
		if err != nil {
			errs[i] = fmt.Errorf("transaction %s: %w", left[i], err)
		}
	})
	for _, err := range errs {
		if err == nil {
			n++
		}
	}
	return n, errors.Join(append(errs, err)...)
}

// linger returns a context that ends askTimeout later than ctx. It is for a series of requests that
// raise the epoch of a transactional id. If the end of an attempt interrupted the series, outcome and
// wasFenced would take a committed transaction for an aborted one.
func linger(ctx context.Context) (context.Context, context.CancelFunc) {
	lingering, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(askTimeout, cancel) })
	return lingering, func() {
		stop()
		cancel()
	}
}

// forgets reports whether the brokers no longer know a transactional id.
func (e *ender) forgets(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	all, _ := kadm.NewClient(e.client).DescribeTransactions(ctx, name) // old brokers do not support the request
	return errors.Is(all[name].Err, kerr.TransactionalIDNotFound)
}

// fence registers a transactional id again, which aborts its open transaction.
func (e *ender) fence(ctx context.Context, name string) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &name, int32(e.timeout/time.Millisecond)
	req.ProducerID, req.ProducerEpoch = -1, -1
	// The first response is CONCURRENT_TRANSACTIONS: the abort has only begun.
	return retryConcurrent(ctx, func() (int16, error) {
		resp, err := req.RequestWith(ctx, e.client)
		if err != nil {
			return 0, err
		}
		return resp.ErrorCode, nil
	})
}

func (e *ender) close() { e.client.Close() }
