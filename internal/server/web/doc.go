// Package web serves the heap over HTTP and JSON on every node. It is for curl, browsers, probes, and languages that
// have no client of their own. Any node serves any request, with the same client that the shell uses.
//
//	request ─▶ same site? ─▶ token? ─▶ find the route ─▶ room? ─▶ strict parsing ─▶ handler ─▶ Heap, Control
//	             403           401        404, 405         503        400, 413, 408      │
//	answer  ◀── status by message.Code, or {"error":{"code":…,"message":…}} ◀────────────┘
//
//	WEB1  A refused request has changed nothing.
//	WEB2  Every wait ends: for headers, for a body that makes no progress, for a reader that takes nothing, and for
//	    the heap.
//	WEB3  Everything that is kept has a limit: connections, open requests, large buffers, headers, bodies.
//	WEB4  One table of routes feeds dispatch, the index, the OpenAPI description and the metrics. Each feature keeps its
//	    rows in its own file, and routes.go joins them.
//	WEB5  A page of another site cannot reach the heap through a visitor's browser: Host and Origin are checked before
//	    anything else. Pages of Config.Origins may use documents, and nothing else. Pages of Config.PublicURLs are the cluster's own.
//	WEB6  No input makes a handler panic. If one does panic, the answer is 500 without a stack, and it is counted.
//	WEB7  With Config.Tokens, a request without a token gets nothing but /healthz and the files of the page, which are the
//	    same for every cluster. It does not learn which other paths exist. With a Config.TLS that requires certificates, no
//	    byte of HTTP is read from a client that has none.
//	WEB9  A token with scopes may do what they say. Each route says which scope it takes, and without one it takes only
//	    tokens without scopes.
//	WEB13 A request needs the role that access.go lists for its route, in both its token and its certificate. A route that is
//	    not listed needs admin, and fails a test.
//	WEB8  What a request asks for in its headers, its query or its body is done or refused, and never passed over if
//	    the result would differ.
//	WEB10 A route that changes something takes an Idempotency-Key, or its row says why it cannot.
//	WEB11 No token or address can starve the others. Memory is charged as bytes arrive (buffer.go). Requests, memory and streams
//	    have reserves for callers that hold little, and a stalled request gives way (pool.go). A connection without a request in
//	    progress is closed when another needs its place (listener.go). A caller without a token holds only such connections.
//	WEB12 If-Match and If-None-Match are parsed and evaluated in one place (precondition.go), atomically with the change (conditional.go).
//
// Bytes of the heap travel in pieces of 1 MiB. Each piece is linearizable; the whole is not. Before its first piece, a
// write is compared with its allocation, so a write that does not fit changes nothing (WEB1). A write that fails half-way
// says how much was written.
//
// With an Idempotency-Key, a change can be repeated safely, at any node (idempotency.go). Key, method, path and arguments
// together make the client id under which the cluster remembers the answer, so a key that is reused for a different request
// does not get the answer of the first. A route that cannot remember a key refuses it, because the sender relies on it.
//
// The JSON of a request is parsed in place (json.go). A body may be megabytes of one string, and a request holds only one
// copy of it. The parser refuses what encoding/json would silently replace or merge: bytes that are not UTF-8, half of a
// surrogate pair, a name that is there twice.
//
// The page (GET /, page.go) is HTML, CSS and JavaScript from the folder page. It has no rules of its own: it draws the
// picture that /v1/picture/watch sends, and breaks and heals through the same routes as everybody.
//
// Pages of others use documents through /client.js (client.go), whose parts are in the folder client. Such a page goes on at another
// node if its own dies, and peers.go tells it where the others are. GET /list is an example.
//
// While somebody watches the picture (pictures.go), one goroutine follows the cluster for all viewers. Close ends it and those
// of net/http, and waits for them. Accept is ignored, and so is Content-Type, unless it says that the body is a form of several
// parts.
//
// Streams of documents (documentwatch.go) have a bound of their own, and their connections do not count among the others. With TLS, nodes
// also speak HTTP/2, where one connection has all streams of a browser.
//
// Next: routes.go, then package client, which does the work.
package web
