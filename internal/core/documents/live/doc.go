// Package live is the write-back cache from which a company's leader serves the documents of live namespaces. It has no clock and
// does no I/O: package documents passes in the requests and the results of the write-backs.
//
//	request ─▶ Plan ─▶ still the leader? ─▶ Accept ─▶ reply, change feed
//	                                           └─▶ dirty queue ─▶ NextWriteBack ──PAGEOUT──▶ log ─▶ WriteBackDone
//
// A live namespace trades durability for speed: the leader answers a change from memory, and writes the document to the Raft log
// later, in a PAGEOUT request. That is a write-back. A document is dirty while the log lacks its latest version or the replies
// to its changes. A row is one document in a write-back or in the change feed. The leader reserves a range of version numbers in
// the log in advance, and the clock of a Set is the last version that it has issued.
//
//	LIVE1  Versions increase across all documents of a Set, and each is issued once. They are reserved in the log, so a later
//	    leader's versions are greater.
//	LIVE2  A document stays in the queue until the log has exactly its cached version.
//	LIVE3  A document that was changed in the log by someone else is never overwritten with a state derived from an older
//	    version. It is evicted instead.
//	LIVE4  A retried request gets its first outcome. Replies reach the log's client table together with their document.
//	LIVE5  A document that does not match its checksum is neither served nor written back. If it is dirty, Verify, Unwritten and
//	    NextWriteBack call integrity.Fail, and the caller must discard the Set.
//
// Next: cache.go of internal/server/documents, which drives it.
package live
