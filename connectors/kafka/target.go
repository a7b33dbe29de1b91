package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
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
	fateAbsent                // the brokers have never had it, but a mirror may have copied its records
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
func (t *transactions) CheckTarget() (lacks string, err error) {
	s := newSession(&t.config.connection, t.setup.Runtime(), t.setup.UID())
	defer s.cancel()
	e, err := newEnder(s, t.config.timeout)
	if err != nil {
		return "", s.classify(err)
	}
	defer e.close()
	if len(t.list.Get()) == 0 {
		// A snapshot does not have the run id of its job.
		return "", s.classify(t.checkKnown(s.ctx, e, nil))
	}
	findings, err := e.inspect(s.ctx, t.list.Get(), s.rt.Now())
	if err != nil {
		return "", s.classify(err)
	}
	for _, lacking := range []fate{fateLost, fateAbsent} {
		if what, why := summarize(findings, lacking); what != "" {
			return what + ", because " + why, nil
		}
	}
	for _, doubtful := range []fate{fateDenied, fateUnknown} {
		if what, why := summarize(findings, doubtful); what != "" {
			return "", fmt.Errorf("%s was to be committed, but %s", what, why)
		}
	}
	return "", nil
}

// checkKnown returns an error unless the brokers know this sink from one of the jobs or, if jobs
// is nil, from any job but a drill. A sink registers an id even if it has no records.
func (t *transactions) checkKnown(ctx context.Context, e *ender, jobs []string) error {
	all, err := kadm.NewClient(e.client).ListTransactions(ctx, nil, nil)
	for name := range all {
		job := jobOf(name, t.setup.UID())
		if job == "" || strings.HasPrefix(job, drillMark) {
			continue
		}
		if jobs == nil || ofJobs(name, t.setup.UID(), jobs) {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("list transactions: %w", err)
	}
	return errNoTrace
}

var errNoTrace = errors.New("the snapshot names no transaction, and the brokers list none of its job: " +
	"if they are another cluster, they have only those results that a mirror has copied")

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

// inspect returns the fate of each transaction.
func (e *ender) inspect(ctx context.Context, all []prepared, now time.Time) ([]finding, error) {
	findings := make([]finding, len(all))
	errs := make([]error, len(all))
	each(len(all), func(i int) { findings[i], errs[i] = e.inspectOne(ctx, all[i], now) })
	return findings, cmp.Or(errs...)
}

func (e *ender) inspectOne(ctx context.Context, p prepared, now time.Time) (finding, error) {
	d, err := e.describe(ctx, p.Name)
	switch {
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return finding{p, fateDenied, "the job lacks the ACLs Write and Describe on that transactional id"}, nil
	case errors.Is(err, kerr.TransactionalIDNotFound):
		if now.Sub(p.Begun) >= e.idExpiration(ctx, d.Coordinator) {
			return finding{p, fateUnknown, "the brokers are another cluster, or have forgotten it after their transactional.id.expiration.ms"}, nil
		}
		return finding{p, fateAbsent, "the brokers are another cluster or an older copy, which has only the results that were copied to it"}, nil
	case err != nil:
		return finding{}, err
	}
	f := e.judge(p, &d)
	if f.fate != fateOpen {
		return f, nil
	}
	partial, err := e.isPartial(ctx, p, d.Topics)
	if partial {
		return finding{p, fateLost, olderCopy}, nil
	}
	return f, err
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
			// A job that restarts from an earlier checkpoint fences p. Rarely, an id gets a new
			// client after a commit.
			return finding{p, fateUnknown, "a restart of the original job may have aborted it"}
		}
	}
	why, over := outcome(p, d, e.second)
	switch {
	case !over:
		return finding{prepared: p, fate: fateOpen}
	case why == "":
		return finding{prepared: p, fate: fateCommitted}
	case why == ambiguous:
		return finding{p, fateUnknown, why}
	}
	return finding{p, fateLost, why}
}

// isPartial reports whether the partitions of an open transaction have fewer records than p. In
// each partition, a producer numbers the records of an epoch from 0. Without the ACL Read on the
// topics, the transaction counts as whole.
func (e *ender) isPartial(ctx context.Context, p prepared, partitions kadm.TopicsSet) (bool, error) {
	if len(partitions) == 0 { // the brokers leave out topics that the job may not describe
		return false, nil
	}
	producers, err := activeProducers(ctx, kadm.NewClient(e.client), partitions)
	if withheld(err) {
		return false, nil
	}
	var records uint64
	for _, d := range producers {
		switch {
		case d.ProducerID != p.ProducerID:
		case d.ProducerEpoch > p.Epoch: // the transaction has ended meanwhile
			return false, nil
		case d.ProducerEpoch == p.Epoch:
			records += uint64(int64(d.LastSequence) + 1)
		}
	}
	return err == nil && records < p.Records, err
}

// activeProducers returns the producers that have recently written to partitions. By default
// brokers remember them for a day.
func activeProducers(ctx context.Context, admin *kadm.Client, partitions kadm.TopicsSet) ([]kadm.DescribedProducer, error) {
	all, err := admin.DescribeProducers(ctx, partitions)
	all.EachPartition(func(p kadm.DescribedProducersPartition) {
		if !errors.Is(p.Err, kerr.UnknownTopicOrPartition) {
			err = cmp.Or(err, p.Err)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list the producers of topic %s: %w", strings.Join(partitions.Topics(), ", "), err)
	}
	return all.SortedProducers(), nil
}

// withheld reports whether the brokers refuse a query for lack of an ACL, or do not support it.
func withheld(err error) bool { return isOneOf(err, deniedErrors) || tooOld(err) }

// idExpiration returns for how long a broker remembers an idle transactional id.
func (e *ender) idExpiration(ctx context.Context, broker int32) time.Duration {
	all, _ := kadm.NewClient(e.client).DescribeBrokerConfigs(ctx, broker) // without an ACL the default applies
	for _, resource := range all {
		for _, c := range resource.Configs {
			ms, err := strconv.ParseInt(c.MaybeValue(), 10, 32)
			if c.Key == "transactional.id.expiration.ms" && err == nil {
				return time.Duration(ms) * time.Millisecond
			}
		}
	}
	return 7 * 24 * time.Hour
}
