package weir

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/proto/metapb"
)

// This file plans the sinks that publish whole transactions of their source; see operator.TransactionWriter.

// transactionOptions completes the options of such a sink.
func (e *Env) transactionOptions(id identity, o options) options {
	if o.parallelism > 1 {
		e.fail(fmt.Errorf("%v writes whole transactions, so it has one subtask; remove its option Parallelism", id))
	}
	o.parallelism = 1
	o.view = job.ViewTransactions
	return o
}

// planTransactions makes the source of each such sink report its commits.
func (e *Env) planTransactions() error {
	for i := range e.declared {
		if e.declared[i].opts.view != job.ViewTransactions {
			continue
		}
		source, err := e.sourceOfTransactions(i)
		if err != nil {
			return fmt.Errorf("%v writes whole transactions, but %w (%s)", e.declared[i].identity, err, e.places[i])
		}
		e.operators[source].ReportsCommits = true
		// A barrier that overtakes is never at a commit, so nothing would be published under back pressure.
		e.Set(config.CheckpointUnaligned.Key, "false")
	}
	return nil
}

// sourceOfTransactions returns the source of a sink. It returns an error unless the results of each
// record reach the sink before the next barrier.
func (e *Env) sourceOfTransactions(sink int) (source int, err error) {
	source = -1
	feeds := map[int]bool{sink: true}
	for i, op := range slices.Backward(e.plan.Operators) {
		d := &e.declared[i]
		switch {
		case !feeds[i]:
		case op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE && source >= 0:
			return 0, fmt.Errorf("it gets records of both %q and %q; read all its tables with one cdc.Tables", d.uid, e.declared[source].uid)
		case op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE:
			source = i
		case d.mayBufferResults():
			return 0, fmt.Errorf("%v before it could delay results; use only the methods of weir.Table, and Map, Filter, FlatMap and Union", d.identity)
		default:
			for _, in := range d.inputs {
				feeds[in.from] = true
			}
		}
	}
	if !connector.ResolveSource(e.declared[source].source).Commits {
		return 0, errors.New(e.declared[source].identity.String() + " does not report its commits; read PostgreSQL with cdc.Tables, " +
			"or use sqltable.ChangeSink; a wrapper of cdc.Tables needs a method UnwrapConnector() any")
	}
	return source, nil
}

// mayBufferResults reports whether the operator may emit the results of a record after a later
// barrier.
func (d *declaration) mayBufferResults() bool {
	if d.opts.view != "" || d.opts.keepsTable {
		return false
	}
	return d.async || len(d.key) > 0 || len(d.states) > 0
}
