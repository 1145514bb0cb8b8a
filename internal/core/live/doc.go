// Package live is the write-back cache from which a company's leader serves the documents of live namespaces. It has no clock
// and sends nothing: package documents passes in the requests, and the results of the rows that it logs.
//
//	request ─▶ Judge ─▶ leader still? ─▶ Accept ─▶ answer, feed
//	                                        └─▶ queue ─▶ Out ──PAGEOUT──▶ log ─▶ Kept
//
//	LIVE1  Versions grow over all documents of a Set, and each is handed out once. They come from the log, so those of a later leader are greater.
//	LIVE2  A document is in the queue until the log has the very version that it has here (V19).
//	LIVE3  What the log has instead is never replaced by what was made of something older (V20): such a document is forgotten.
//	LIVE4  A repeated request gets its first outcome. Answers reach the log's client table together with their document.
//
// Next: cache.go of internal/server/documents, which drives it.
package live
