// Package copy keeps documents where no cluster may answer: on a laptop, in a kiosk, on a ship. A program reads and edits its copy at once,
// and the copy syncs when it can.
//
//	c, err := copy.Open(ctx, "shop.copy", heap, copy.Options{Event: show}) // or copy.HTTP(urls, token) in the place of heap
//	c.Watch("todo/groceries")                                               // "todo/" watches all of the namespace
//	d, err := c.Document("todo/groceries")
//	err = c.Edit("todo/groceries", func(d *client.Document) *client.Document {
//		return d.InsertID(copy.Entry(map[string]string{"text": "milk"}))
//	})
//	err = c.Sync(ctx)                                                       // returns when a majority has all edits
//
//	Edit ──▶ the file, synced ──▶ what Document returns          Event: what others have changed, and what edits have cost
//	              │    ▲
//	              ▼    └─────────── documents as they are now ◀──┐
//	         one set of edits at a time, again until answered ───┴─▶ any node
//
//	COPY1  What Edit has returned for survives a crash, and arrives once.
//	COPY2  Copies that stop editing and are connected become equal.
//	COPY3  What edits have replaced, or have not done, is told with the entries as they were. It is told again after a crash.
//	COPY4  A device that was away for long replaces and removes nothing that others have changed since.
//	COPY5  Only one process can open the file. Open reports damage and never takes damaged records for edits.
//	COPY6  Edits of a live document that were acknowledged and lost with its leader are made again, if the copy has stayed open since. Where
//	    others have changed the same entries meanwhile, theirs stay, and an Event tells.
//
// The decisions are those of internal/core/offline, which browsers share. Next: Heap.WatchDocuments and Heap.EditDocument of package client.
package copy
