// Package pagers is the broker between clients and custom pagers. It runs on the leader of company 1, which also stores the lock
// that elects each namespace's pager. Its state is only in memory: after a failover, clients and pagers repeat their requests.
//
//	read or write ──▶ job ─────┐                             ┌──▶ poll ──▶ pager
//	                           ├──▶ one task per document ──▶ call            │
//	watch ──▶ session ─────────┘            │                └──◀ answer ◀────┘
//	                                        └──▶ compare-and-swap in the document's company
//
// # Terms
//
//   - A custom pager is a user's program that supplies and validates a namespace's documents. The cluster caches them. The pager
//     holds the namespace's lock, and sends the lock's fencing token with each request.
//   - A call is the broker's question to the pager, which the pager fetches with a poll, and then answers. Its handle identifies
//     it. The handler is the pager's code that runs for a call.
//   - A job is a client's read or write that needs the pager. A notification is a Watch or Unwatch call.
//   - A task is the goroutine that runs one job or notification. It occupies one of the namespace's paging.MaxCalls slots.
//   - A request is nested if a handler has made it.
//   - A push is a change that the pager makes on its own initiative: it stores a document, or evicts it.
//   - A session is the set of documents that one client watches.
//
// # Invariants
//
//	PAGERS1  A document has one open call at a time, and its jobs run in the order of their arrival.
//	PAGERS2  An answer is stored only if the document still has the version that the call showed, or the answer's content.
//	PAGERS3  An answer counts only if its token held the lock after that version was read.
//	PAGERS4  All attempts at a write, on any broker, change the document at most once.
//	PAGERS5  An attempt that begins after a refusal gets the same refusal, and does not reach the pager.
//	PAGERS6  A handler's own request never waits for a slot that waiting calls occupy, and is refused if it would close a cycle.
//
// Goroutines: one for each request that is being held, one for each task, and one for each namespace in use. Nothing here runs
// on the apply path of a log. docs/design/pagers.md describes the design.
package pagers
