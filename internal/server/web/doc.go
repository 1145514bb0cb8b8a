// Package web is the HTTP server of a node, for curl, browsers, probes, and languages that have no client of their own. Any node
// serves any request, with the same client that the shell uses.
//
// This package does routing, access control, admission, idempotency, streams and the OpenAPI description. The routes are in the
// packages below it. Each contributes a Feature, package features registers them, and none imports another.
//
//	request ─▶ origin ─▶ token ─▶ route ─▶ admission ─▶ decode ─▶ bind key ─▶ handler ─▶ Heap, Control
//	            403       401    404, 405     503    400, 408, 413               │
//	response ◀── JSON, or {"error":{"code":…,"message":…}} by message.Code ◀─────┘
//
//	WEB1  A refused request has changed nothing.
//	WEB2  Every wait has a timeout: for headers, for a stalled body, for a client that stops reading, and for the heap.
//	WEB3  Every resource has a limit: connections, open requests, large buffers, temporary files, headers and bodies.
//	    The server checks the size of every body before its handler runs (serve.go), and reserves the memory for a long reply of
//	    the cluster before it fetches that (replies.go).
//	WEB4  Dispatch, the index, the OpenAPI description and the metrics all derive from the same Route values.
//	WEB5  Another site cannot reach the heap through a visitor's browser: Host and Origin are checked before anything else.
//	    Pages of Config.Origins may use only documents. Pages of Config.PublicURLs are the cluster's own.
//	WEB6  No input makes a handler panic. If one does panic, the response is 500 without a stack, and the panic is counted.
//	WEB7  With Config.Tokens, a request without a token gets only /healthz and the static files, which are the same for every
//	    cluster. It does not learn which other paths exist. If Config.TLS requires certificates, the server reads no HTTP from
//	    a client that has none. With neither, Config.OwnerOnly leaves only /healthz to Unix users other than this one and root.
//	WEB8  A header, parameter or field that would affect the result is honored or refused, and never ignored.
//	WEB9  A token with scopes may use only the routes that they cover. A route without a Scope accepts only unscoped tokens.
//	WEB10 A route that changes something takes an Idempotency-Key, or gives the reason in Unkeyed.
//	WEB11 No token or address can starve the others. Memory is charged as bytes arrive (buffer.go). Requests, memory and streams
//	    have reserves for callers that hold little, and a stalled request can be evicted (pool.go). An idle connection is closed
//	    when another needs its slot (listener.go). A caller without a token holds only such connections.
//	WEB12 If-Match and If-None-Match are parsed and evaluated in one place (precondition.go), atomically with the change (conditional.go).
//	WEB13 A request needs its route's Role, in both its token and its certificate. A route without one needs admin, and fails a test.
//
// With an Idempotency-Key, a change can be retried safely at any node (idempotency.go). A hash of the key, method, path and
// arguments is the client id under which the cluster stores the result, so a key that is reused for a different request does not
// get the first result. A route that cannot store a key refuses it, because the sender relies on it. A sender can save the
// directory's log entries with an Idempotency-Basis (basis.go).
//
// Streams have their own limit, and their connections do not count towards the connection limit. With TLS, nodes also speak HTTP/2,
// so one connection carries all streams of a browser. Close stops the goroutines of net/http and of the features, and waits for them.
//
// The server ignores Accept. It also ignores Content-Type, except to refuse multipart bodies.
//
// # Terms
//
//   - The heap is the node's own client of the cluster (Config.Heap), through which handlers read and change data.
//   - A caller is the sender of a request. For sharing limits fairly, it is identified by its token and its IP address.
//   - A token is a bearer token. It has either a role (read-only, read-write or admin), or scopes, which limit it to the
//     documents of some namespaces.
//   - A keyed route accepts an Idempotency-Key, and a keyed request has one. To bind the key is to derive the client id from the
//     key and the request's arguments. To pin a result is to store it under that id, so that every retry gets the same result.
//   - A stream is a request that stays open for long, such as a watch that sends server-sent events, or a long poll.
//   - A pool is a limited resource, such as slots for requests or bytes of memory, and a share is the part that one request
//     holds. A pool can evict (abort) a stalled request to give its share to another.
//   - A tag is an HTTP entity tag (ETag). Preconditions are the headers If-Match and If-None-Match.
//   - A listing is a read that returns what it can reach while some companies are unavailable.
//   - A custom pager is a user's program that supplies or validates documents. A request for such a document waits for it.
//   - A Call is the state of one request. Its fields W and R are the response and the request, and s is the Server.
//   - A page is a web page in a browser, or one part of a long list.
//
// Next: routes.go and handler.go, then package locks as an example of a feature.
package web
