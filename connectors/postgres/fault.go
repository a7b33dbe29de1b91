package postgres

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/internal/base/network"
)

// Fault implements sqltable.Database.
func (database) Fault(err error) sqltable.Fault {
	if e, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		return connectFault(e)
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return serverFault(e)
	}
	if errors.Is(err, pgconn.ErrConnClosed) {
		return sqltable.Passing
	}
	if strings.Contains(err.Error(), notEncoded) { // a value that does not have the column's type
		return sqltable.Lasting
	}
	return sqltable.Unclear
}

// serverFault classifies an error of the server, or of a pooler in front of it.
func serverFault(e *pgconn.PgError) sqltable.Fault {
	says := func(text string) bool { return strings.Contains(e.Message, text) }
	switch {
	case e.Code == "08P01" && slices.ContainsFunc(poolerErrors, says):
		return sqltable.Lasting
	case e.Code == "21000":
		return sqltable.Twice
	case e.Code == "0A000" && says("cached plan"): // the table was altered; the driver has discarded the plan
		return sqltable.Passing
	}
	fault := sqltable.FaultOfState(e.Code)
	if fault == sqltable.Unclear && e.Routine == "exec_stmt_raise" { // RAISE with a trigger's own SQLSTATE
		return sqltable.Lasting
	}
	return fault
}

// poolerErrors are PgBouncer's texts for lasting errors. It uses the same SQLSTATE for unreachable
// servers. "SASL authentication failed" is not included, because PgBouncer also returns it if it
// can't ask the server for the password.
var poolerErrors = []string{
	"no such database", "no such user", "does not exist", "password authentication failed", "certificate authentication failed",
	"SSL required", "TLS connection required", "TLS client certificate required",
	"unsupported startup parameter", "transaction blocks not allowed in statement pooling mode",
}

// connectFault classifies the error of several attempts to connect: to each address of each host,
// with TLS and without. It is lasting if all servers that have responded return lasting errors.
func connectFault(e *pgconn.ConnectError) sqltable.Fault {
	tries := []error{e.Unwrap()}
	if all, several := e.Unwrap().(interface{ Unwrap() []error }); several {
		tries = all.Unwrap()
	}
	hosts := slices.ContainsFunc(e.Config.Fallbacks, func(f *pgconn.FallbackConfig) bool { return f.Host != e.Config.Host || f.Port != e.Config.Port })
	fault := sqltable.Passing // no server has responded
	for _, err := range tries {
		if unreached(err) {
			if hosts { // the unreachable host may be the right one
				return sqltable.Passing
			}
			continue // a server may listen on only some addresses of its host
		}
		if fault = tryFault(err); fault != sqltable.Lasting {
			return fault
		}
	}
	return fault
}

// unreached reports whether there was no server at an address.
func unreached(err error) bool {
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return e.Op == "dial"
	}
	_, unknown := errors.AsType[*net.DNSError](err)
	return unknown
}

// tryFault classifies the error of one attempt to connect.
func tryFault(err error) sqltable.Fault {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return serverFault(e)
	}
	if network.TLSRefused(err) {
		return sqltable.Lasting
	}
	passing := []error{
		io.EOF, io.ErrUnexpectedEOF,
		// The address requires a role, such as primary, that no server has at the moment.
		pgconn.ErrReadOnlyConnection, pgconn.ErrReadWriteConnection, pgconn.ErrPrimaryConnection, pgconn.ErrStandbyConnection,
	}
	_, lost := errors.AsType[net.Error](err)
	if lost || slices.ContainsFunc(passing, func(p error) bool { return errors.Is(err, p) }) {
		return sqltable.Passing
	}
	if slices.ContainsFunc(configurationErrors, func(text string) bool { return strings.Contains(err.Error(), text) }) {
		return sqltable.Lasting
	}
	return sqltable.Unclear
}

// configurationErrors are texts of the driver, which has no types for them. They mean that the
// server does not support a requirement of the address, or is not PostgreSQL.
var configurationErrors = []string{
	"server refused TLS connection", "check failed", "failed SASL auth", "protocol version too low",
	"unknown message type", "invalid body length", "received unexpected message",
}
