// Package slots places the keys of a table in companies, and moves them while the table is in use. docs/design/slots.md has the
// design.
//
// A [Layout] hashes a key to a slot. A [Record] says which company owns each slot; every company that has taken part in a move
// stores one, and redirects requests for keys that it does not own. A [Mover] carries out a move in batches, and repairs the
// records after a recovery. It reaches the companies through an interface, so that tests can interleave its steps at will.
//
// The code uses these terms:
//
//   - A move transfers some slots from one company, the source, to another, the target. It takes their keys in the order of
//     their [Position], one batch at a time. Cancelling a move brings the keys back, so source and target change places.
//
//   - An entry is the part of a record that describes one slot. Of two entries, the one with the higher rank is from the later move.
//
//   - A marker is a special key that makes a company refuse changes to the table, because it is dropped or read-only.
//
//   - A note is a key that a namespace with a mirroring pager stores next to a document, to track its synchronization.
//
//     SLOTS1  Exactly one company owns each key, and no other company stores it. A recovery can break this until the repair, so the
//     node refuses the keys in doubt meanwhile (package fence).
//     SLOTS2  Redirects from any company lead to the owner. Each one leads to a company with the same or a newer entry for the slot.
//     SLOTS3  A move changes neither the value, the version nor the deadline of a key, and the key's later versions are greater.
//     SLOTS4  A check of a range succeeds only if its client has checked every company that may own keys of the table.
//     SLOTS5  A mover changes nothing once a later move, or the cancellation of its own, has reached the records.
//     SLOTS6  A record is computed only from records of the current generations, and only the generation that was read stores it.
package slots
