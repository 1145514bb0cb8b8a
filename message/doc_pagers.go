// # 24. Custom pagers
//
// PAGER goes to the leader of company 1, which relays calls between clients and the program that serves a namespace. It is
// not logged. The value selects a step, and the data of a request and of its reply are encoded by package
// internal/core/documents/paging. The leader holds a request for at most a second. The outcome of a step is part of the reply's data, so
// that a client does not mistake an unavailable pager for an unavailable node.
//
//	PagerLocate   find the leader, whose ID is the value of the reply
//	PagerRead     have the pager supply a document that is not cached
//	PagerWatch    update the set of documents that a client watches, and learn which of them the pager has supplied
//	PagerWrite    have the pager decide on a write, and store the result
//	PagerPoll     the pager fetches calls
//	PagerCached   the pager fetches the cached document of a call that did not fit into one reply
//	PagerAnswer   the pager answers a call
//	PagerVerify   the pager checks its token before it pushes a document
package message
