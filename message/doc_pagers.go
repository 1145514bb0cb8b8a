// # 24. Custom pagers
//
// A namespace with a custom pager is served by a user's program, called the pager, which supplies documents and decides on
// writes. Clients do not connect to the pager. Both sides send PAGER to the leader of company 1, which relays between them. For
// example, a client sends PagerWrite, and the leader queues it as a call. The pager fetches that call with PagerPoll and replies
// with PagerAnswer, and the client gets the outcome in the reply to its PagerWrite.
//
// PAGER is not logged, and the leader holds a request for at most a second. Package internal/core/documents/paging encodes the
// data of a request and of its reply. The outcome of a step is part of the reply's data rather than its status, so that a client
// does not mistake an unavailable pager for an unavailable node. The value selects one of these steps, numbered from 0:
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
