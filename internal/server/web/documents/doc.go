// Package documents has the HTTP routes for namespaces, documents, watches, document tools and custom pagers.
//
// A document's rev is its version. A custom pager is a user's program that supplies or validates the documents of a namespace.
// It polls for calls, which are the clients' requests that wait for it, and answers each one. Of several instances of a pager,
// the one that holds the lock pager:NAMESPACE is active, and proves that with the lock's token. Those locks are stored in
// company 1.
//
// The routes use the framework of package web. A handler made by web.Handle has two functions: the first validates the request
// with a web.Decoder, which keeps the first error, and the second calls the node's client, a Heap. Vars has the values of the
// path's placeholders, in order. Reserve charges a large buffer to the node's memory limit, and waits if that is used up.
//
// A keyed request has an Idempotency-Key. BindKey and web.Bind combine that key with the request's arguments, so that the
// cluster recognizes a retry and applies the request only once.
package documents
