// Package store is a content-addressed store for the chunks (pieces) of snapshots on a node's disk. It stores each chunk once,
// for as long as something refers to it. It is the only package that uses Pebble.
//
//	Draft ─▶ Put, Have … ─▶ Commit(label, roots)     a label keeps its roots, and they keep what they name
//	                    └─▶ Drop                     what no label needs is deleted
//	Get(names) ─▶ pieces, each compared with its name
//	Remove(label) ─▶ deletes what nothing else needs, and costs as much
//
//	STORE1  A piece is there if and only if a label, or a draft that is open, needs it. After a crash, too, at whatever write:
//	    what a draft had put is deleted by the next Open.
//	STORE2  A label is on the disk when Commit returns, and so are those of before.
//	STORE3  Get gives what has the name, or says that it is missing or damaged; never other bytes.
//	STORE4  The store gives up before the disk is full: the log needs the rest.
//
// The bodies of pieces lie in files of their own, packs, one behind the other in the order in which they came. A body that snappy makes
// shorter by an eighth is compressed. Pebble has the rest, numbers big endian:
//
//	i name   ─▶ kind, count, size, length, pack, at     count: how many pieces, labels and drafts need it
//	t name   ─▶ count     of those needs that end with the process: of drafts, and of what is being deleted
//	p pack   ─▶ bytes     that are needed of a pack
//	l label  ─▶ roots, value
//
// A pack of which nothing is needed is deleted. One that is needed in part is written again, without the rest, when that gives an
// eighth of the store back (shrink). With the bodies in Pebble, a first snapshot took 2.5 times the processor time.
//
//	STORE5  Pebble gets an entry when the disk has the body, and a pack is deleted when the disk has it that no entry names it.
//
// Nothing is written to Pebble's own log. It keeps writes in order, and Commit has it write out all until then: what a crash
// leaves is the store as it was at some moment. A pack that Pebble does not know then is deleted.
//
// Beside it a Ledger keeps the leaves and hashes that prove receipts, in files of its own.
//
// Next: internal/server/snapshots, which writes and fetches the pieces.
package store
