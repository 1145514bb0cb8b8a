// Package copy keeps an offline-first replica of documents, for devices that cannot always reach a cluster. A program reads and
// edits its copy without waiting, and the copy syncs when it can.
//
//	c, err := copy.Open(ctx, "shop.copy", heap, copy.Options{Event: show}) // or copy.HTTP(urls, token) in the place of heap
//	c.Watch("todo/groceries")                                               // "todo/" watches all of the namespace
//	d, err := c.Document("todo/groceries")
//	err = c.Edit("todo/groceries", func(d *client.Document) *client.Document {
//		return d.InsertID(copy.Entry(map[string]string{"text": "milk"}))
//	})
//	err = c.Sync(ctx)                                                       // returns when a majority has all edits
//
//	Edit ──▶ the file, synced ──▶ what Document returns          Event: changes by others, and conflicts of local edits
//	              │    ▲
//	              ▼    └─────────── current documents ◀──────────┐
//	         one set of edits at a time, retried until answered ─┴─▶ any node
//
//	COPY1  Once Edit has returned, the edit survives a crash and is applied once.
//	COPY2  Copies that stop editing and are connected become equal.
//	COPY3  Entries that edits have replaced, and edits that were skipped, are reported with the old entries, again after a crash.
//	COPY4  A device that was offline for long replaces and removes nothing that others have changed since.
//	COPY5  Only one process can open the file. Open reports damage and never takes damaged records for edits.
//	COPY6  Acknowledged edits of a live document that were lost with its leader are reapplied, if the copy has stayed open since.
//	    If others have changed the same entries meanwhile, their changes win, and an Event reports it.
//
// The sync logic is in internal/core/documents/offline, and the browser client has the same. See also Heap.WatchDocuments and
// Heap.EditDocument of package client.
//
// # Terms
//
//   - The state of one document is an offline.Copy. Its field Asked means that the cluster has reported the document at least
//     once, Stale that a change was missed, and Gone that others removed the document while it had unsent edits. Sent is the set
//     of edits in flight. The method There reports whether the document exists locally, and Shown returns it with all local
//     edits.
//   - A step (offline.Step) is one transition of that state. The Keeper stores the steps. A lasting step is durable on return.
//   - A document is settled if it is in sync with the cluster or needs the user's decision. It is at rest if it has nothing to
//     send, to report or to repair.
//   - An outline is the state of a document without its content, which stays in the file until it is needed.
//   - The stream is the one watch that reports all documents of the copy. It has caught up when it has reported each of them.
//   - A listing has the IDs and versions of all documents in the watched namespaces.
package copy
