// Package documents is the server side of watched documents: a change feed served by long polling, and a write-back
// cache at the leader for live namespaces. It also runs the mirrors of namespaces that have an external pager.
//
// # Change feed
//
// Every replica can serve FEED. It buffers the key changes of applied entries, but only for companies that somebody
// is watching (feed.go, poll.go). A watcher whose cursor has left the buffer is told so, and reads its documents again.
//
// # Live namespaces
//
// The leader of a company serves documents of live namespaces from memory, and writes dirty ones to the log once a
// second with PAGEOUT. A leader that crashes loses the changes that it had not written back. Section 20 of package
// message has the protocol.
//
//	GET, LOOK, CHANGE of one document ─▶ cache.serve ─▶ live.Set ─▶ reply, feed           live.go, cache.go, serve.go
//	any other request for such keys ─▶ cache.bypass ─▶ PAGEOUT ─▶ the ordinary path       writeback.go
//
// # Terms
//
//   - A namespace is a table of documents. Each key begins with the table's ID. Besides the documents, it has internal keys,
//     such as the marker, which shows that the table exists.
//   - A document is dirty if the cache has a change that the log does not have yet. To flush is to write all dirty documents
//     back.
//   - A request bypasses the cache if it goes to the log or the replica instead. It first waits for a flush.
//   - The leader reserves a range of versions in the log, and gives one to each change in memory. The clock is the last one
//     issued.
//   - A new leader renews a namespace by giving all its documents new versions, because it cannot know which versions the
//     previous leader had issued for changes that were lost. The renewals list each document's version before and after that.
//   - A cursor is a watcher's position in a feed: a log index, or for live documents, a version. A cursor is lost if the feed
//     can no longer tell what has changed since.
//
// # Invariants
//
//	DOCUMENTS1  Nothing is served from memory while a change to keys of a live namespace is on its way through the log.
//	DOCUMENTS2  A reply needs the leader's lease, which is checked after the work. So two leaders never serve at once.
//	DOCUMENTS3  The company has space for every document that was acknowledged from memory: see space.go.
//	DOCUMENTS4  No document is dirty from the start of a leadership transfer to its outcome, or when the node stops: see shutdown.go.
//	DOCUMENTS5  No document is dirty when a follower stops that the leader needs for its majority: see shutdown.go.
//	DOCUMENTS6  A document or a row of a feed that does not match its checksum is never sent. A row is evicted, so that its
//	    watchers find their cursors lost. For documents, see damage.go.
//
// One goroutine drives the timers of all caches. Each waiting long poll and each mirror has its own. Next: package live,
// the cache's state machine, and package mirror.
package documents
