// Package mirror keeps a namespace equal to one of another cluster, or of another service that speaks the same protocol: the pager remote. Users
// edit here as in any namespace, also while the other side cannot be reached.
//
//	a user ──▶ the document ◀──┐  one transaction  ┌──▶ the note: what the other side has, and what is under way
//	                           └── keeper.Do ──────┘
//	                                  ▲
//	                       client/copy ──▶ HTTP, to hosts that were named at the start ──▶ the other side
//
//	MIRROR1  An edit here is durable when it is acknowledged, whatever becomes of the other side, and arrives there once.
//	MIRROR2  When the link works again and nobody edits, both sides are equal.
//	MIRROR3  A node calls no host but those that it was started with. It follows no redirect and uses no proxy, and names do not lead it into
//	    its own network.
//	MIRROR4  What edits from here have replaced on the other side, or could not do, is kept with the entries as they were.
//
// The leader of a company does this for the documents that the company has. Two that believe to lead do no harm: a note changes in a
// transaction, and edits have ids.
//
// Next: package client/copy, which decides and talks; internal/server/documents, which starts and stops mirrors.
package mirror
