// Package http reads server-sent events and WebSockets, and posts records to webhooks.
//
//	env.From("trades", http.Events([]string{"https://exchange/trades"})).
//		…
//		To("alerts", http.Webhook("https://hooks/alerts", format.JSON[Alert]()))
//
// # Source
//
// Events reads one stream or several. Each URL is a split, which one subtask reads over its own
// connection. The position is the id of the last event that was emitted. After a failure, and when
// the connection ends, the source asks the server for the events after that one (Last-Event-ID).
//
// Guarantee: exactly once, if each event has an id and the server sends all events that follow a
// given id, as the standard requires
// (https://html.spec.whatwg.org/multipage/server-sent-events.html). Events without an id that
// follow the last one with an id may be lost or repeated, so the job warns of the first one.
//
// A new URL is read from its start, even if it has the same events as an old one. A URL that the
// program does not name any more is not read, and keeps its position. After weir recover, a stream
// continues at the URL that has its path and query, whose server must give the events the same ids.
//
// An event may have 16 MiB, or 1/128 of the worker's memory if that is more. A subtask reads at
// most 4 MiB ahead, plus one event of each stream.
//
// If the connection is lost, or a response has no headers after 30 seconds, the source reconnects, and
// the job continues. If a server has never responded, the attempt fails; if it refuses the job's first
// request, the job fails permanently. If it refuses requests that it has accepted before, the attempt
// fails after a minute, or after five seconds if it refuses the credentials; the next attempt reads the
// secrets again. A stream ends when the server responds with 204, as in the standard. The server can
// postpone the next request with the field retry or the header Retry-After.
//
// A URL with ws:// or wss:// is a WebSocket. Its messages are events without an id. Guarantee: at
// most once, because a server can't be asked for earlier messages: those since the last checkpoint
// are lost when the attempt fails, and so are those sent while there is no connection. The stream
// ends when the server closes the WebSocket normally (status 1000, or none). After any other end
// the source reconnects, and warns of the loss.
//
// # Sink
//
// Webhook posts records in order, several in one request. Guarantee: at least once. A checkpoint
// completes after the server has accepted all records before it; after a failure the later ones are
// posted again.
//
// State: none. A failed request is repeated for 30 seconds, and longer if the receiver asks for
// that (Retry-After). Then the attempt fails and the next one starts. Responses that can't change
// fail the job permanently: most of 4xx, a refused TLS handshake, and redirections that a client
// follows without the records (301, 302, 303). If the receiver has accepted records before, only
// responses about the records themselves do that, such as 413.
//
// # Secrets in URLs
//
// Snapshots, errors and logs leave out the user and the password of a URL. They show *** in place
// of a value of Env.Secret, and of a query parameter that is named like a credential: auth,
// authorization, jwt, sig, or a name that ends in token, secret, password, signature, credential,
// api_key, access_key or auth_key. If several URLs differ only in their credentials, take these
// from Env.Secret, or a URL with changed credentials counts as new.
package http

// Implementation notes
//
// This package is the example of docs/connectors/writing.md. The state of the source is the last id
// for each URL, without the URL's credentials; address.go says which URLs are the same stream.
//
// Read position.go, address.go, events.go, reader.go, parse.go, response.go and webhook.go.
// websocket.go reads WebSockets, and copy.go finds the streams at a second site.
