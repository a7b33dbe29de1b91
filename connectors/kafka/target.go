package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// This file compares the transactions of a snapshot with the brokers of a recovery, and changes
// nothing. The brokers may be the original ones, which are ahead of the snapshot, a copy of their
// data from any time, or another cluster.

// fate is what has become of a prepared transaction.
type fate uint8

const (
	fateOpen      fate = iota // it waits for its commit
	fateCommitted             // its id may have a later transaction by now
	fateLost                  // it is aborted, or the brokers have only a part of it
	fateUnknown               // the brokers can't tell any more
	fateDenied                // the job may neither see nor commit it
)

// finding is the fate of a transaction. why is set unless the transaction is open or committed.
type finding struct {
	prepared
	fate fate
	why  string
}

const olderCopy = "the brokers run on a copy of their data that ends before its last record"

// CheckTarget implements connector.TargetChecker.
func (w *exactWriter[T]) CheckTarget() (lacks string, err error) {
	lacks, doubt := w.writer.CheckTarget()
	if lacks != "" {
		return lacks, nil
	}
	lacks, err = w.checkFates(uniteLedgers(w.updater.list.Get()).Committed)
	if lacks != "" {
		return lacks, nil
	}
	return "", cmp.Or(doubt, err)
}

// checkFates is CheckTarget for the restored transactions, and for earlier ones; see inspect.
func (t *transactions) checkFates(earlier []prepared) (lacks string, err error) {
	s := newSession(&t.config.connection, t.setup.Runtime(), t.setup.UID())
	defer s.cancel()
	e, err := t.newEnder(s)
	if err != nil {
		return "", s.classify(err)
	}
	defer e.close()
	findings, err := e.inspect(s.ctx, t.list.Get(), earlier)
	if err != nil {
		return "", s.classify(err)
	}
	if what, why := summarize(findings, fateLost); what != "" {
		return what + ", because " + why, nil
	}
	for _, doubtful := range []fate{fateDenied, fateUnknown} {
		if what, why := summarize(findings, doubtful); what != "" {
			return "", fmt.Errorf("%s was to be committed, but %s", what, why)
		}
	}
	return "", nil
}

// summarize names the first transaction with the given fate and counts the others. It returns "" if
// there is none.
func summarize(findings []finding, wanted fate) (what, why string) {
	found := slices.DeleteFunc(slices.Clone(findings), func(f finding) bool { return f.fate != wanted })
	if len(found) == 0 {
		return "", ""
	}
	var others uint64
	for _, f := range found[1:] {
		others += f.Records
	}
	first := found[0]
	what = fmt.Sprintf("transaction %s (%d records from %s UTC on", first.Name, first.Records, first.Begun.UTC().Format(time.DateTime))
	if len(found) > 1 {
		what += fmt.Sprintf(", and likewise %d more with %d records", len(found)-1, others)
	}
	return what + ")", first.why
}

// inspect returns the fate of each pending transaction. The original job has committed the earlier
// ones, so inspect returns only those of them whose commit the brokers certainly lack.
func (e *ender) inspect(ctx context.Context, pending, earlier []prepared) ([]finding, error) {
	// A transaction whose commit was not confirmed is in both lists.
	earlier = slices.DeleteFunc(slices.Clone(earlier), func(p prepared) bool {
		return slices.ContainsFunc(pending, func(q prepared) bool { return q.Name == p.Name && q.Epoch == p.Epoch })
	})
	all := slices.Concat(pending, earlier)
	findings := make([]finding, len(all))
	errs := make([]error, len(all))
	each(len(all), func(i int) { findings[i], errs[i] = e.inspectOne(ctx, all[i]) })
	uncommitted := slices.DeleteFunc(findings[len(pending):], func(f finding) bool {
		// The offsets show an older copy, and an id is also empty when it is about to be used again.
		aborted := f.fate == fateLost && f.why != olderCopy && f.why != abortedIn(empty)
		return f.fate != fateOpen && !aborted
	})
	return findings[:len(pending)+len(uncommitted)], cmp.Or(errs...)
}

func (e *ender) inspectOne(ctx context.Context, p prepared) (finding, error) {
	d, err := e.describe(ctx, p.Name)
	switch {
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return finding{p, fateDenied, "the job lacks the ACLs Write and Describe on that transactional id"}, nil
	case errors.Is(err, kerr.TransactionalIDNotFound):
		return finding{p, fateUnknown, "the brokers are another cluster or an older copy, or have forgotten it after their transactional.id.expiration.ms"}, nil
	case err != nil:
		return finding{}, err
	}
	return e.judge(p, &d), nil
}

// describe returns the state of a transactional id.
func (e *ender) describe(ctx context.Context, name string) (kadm.DescribedTransaction, error) {
	all, err := kadm.NewClient(e.client).DescribeTransactions(ctx, name)
	err = cmp.Or(err, all[name].Err)
	if err != nil {
		err = fmt.Errorf("ask for the state of transaction %s: %w", name, err)
	}
	return all[name], err
}

// judge is outcome for a snapshot that may be ahead of the brokers, or several checkpoints behind.
func (e *ender) judge(p prepared, d *kadm.DescribedTransaction) finding {
	if d.ProducerID == p.ProducerID {
		raised := int(d.ProducerEpoch) - int(p.Epoch)
		switch {
		// A commit that raises the epoch to that of p is the commit of the transaction before p.
		case raised < 0, raised == 0 && (d.State == empty || e.endsRaiseEpoch() && strings.HasSuffix(d.State, "Commit")):
			return finding{p, fateLost, olderCopy}
		case raised == 2 && e.singleStep && e.endsRaiseEpoch() && strings.HasSuffix(d.State, "Abort"):
			return finding{prepared: p, fate: fateCommitted} // the next transaction is aborted
		case raised == 2 && d.State == empty:
			// A job that restarts from an earlier checkpoint fences p; see also wasFenced.
			return finding{p, fateUnknown, "a restart of the original job, or an operator, may have aborted it"}
		}
	}
	why, over := outcome(p, d, e.second)
	switch {
	case !over:
		return finding{prepared: p, fate: fateOpen}
	case why == "" && e.wasFenced(p, d):
		return finding{p, fateUnknown, fenced}
	case why == "":
		return finding{prepared: p, fate: fateCommitted}
	case why == ambiguous:
		return finding{p, fateUnknown, why}
	}
	return finding{p, fateLost, why}
}

// withheld reports whether the brokers refuse a query for lack of an ACL, or do not support it.
func withheld(err error) bool { return isOneOf(err, deniedErrors) || tooOld(err) }
