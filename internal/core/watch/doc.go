// Package watch decides what those who watch documents are told, and what has to be asked for them. It sends nothing: package client
// asks the owners of companies, and hands in what they answer.
//
//	FEED ───────▶ Begin, Heard ─┐             ┌─▶ Next: what a watcher is told
//	GET, REFRESH ▶ Got, Checked ┴─▶ copies ───┴─▶ Reads, Checks: what is to be asked
//
//	WATCH1  The revs that a watcher is told of a document grow. States may be skipped, but never the last one.
//	WATCH2  What is told is a state that the company had: an edit is told whole or not at all, and nothing is taken back.
//	WATCH3  A document is read after the feed of its company has begun, so nothing is missed between the two.
//	WATCH4  All watchers of a document share one copy and its reads. When the last one has left, nothing is asked any more.
//	WATCH5  A watcher that is slow has one waiting event a document, the newest, and holds nobody up.
//	WATCH6  Copies take no more than Limit bytes. Those that nobody watches go first, the oldest before the others.
//	WATCH7  With a custom pager, a watcher's first fresh state was read or revalidated after the pager had supplied the document.
//
// A Board belongs to whoever has its lock. Next: documentwatch.go of package client, which drives it.
package watch
