package company

import (
	"slices"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// This file selects and encodes the keys that one step of a slot move takes out of a company. It only reads the company's
// index. slots.Mover drives the protocol.
//
// A table's placement record (slots.Record, here just "record") says which company owns each slot. The keys of a moving slot
// leave in batches, and one transaction, a step, moves each batch. In the source company, a step ends with these items:
//
//	SetKey    the new record
//	MoveKeys  one or more, each with a range of keys [Key, Last)
//
// A MoveKeys removes those keys of its range that the new record assigns to another company. The other keys stay.
//
// The mover prepares a step with the read OUTBOUND, whose data has the same items. It first asks where the batch should end
// (planMove), and later for the batch's keys and values (moveBatch), which it stores in the target company.

const (
	// planScan is the number of keys, moving or not, after which a batch ends. All of them are locked while it moves.
	planScan = 4096
	// fetchKeys and fetchBytes limit the keys of one batch, so that they fit into a CHANGE along with the record.
	fetchKeys  = message.MaxItems - 8
	fetchBytes = message.MaxData - 32<<10
	// movedItemOverhead is the most that a SetKey takes in addition to its key and value.
	movedItemOverhead = 40
	// maxMoveRanges is the number of MoveKeys that one request may have.
	maxMoveRanges = 8
)

// isMove reports whether an item is a MoveKeys.
func isMove(x message.Item) bool { return x.Kind == message.MoveKeys }

// splitMove returns the record that items set and the MoveKeys items after it, which are the ranges. r is nil if the items do not
// have that form.
func splitMove(items []message.Item) (r *slots.Record, ranges []message.Item) {
	at := slices.IndexFunc(items, isMove)
	if at < 1 || len(items)-at > maxMoveRanges {
		return nil, nil
	}
	record := &items[at-1]
	if record.Kind != message.SetKey || !slots.IsRecord(record.Key) {
		return nil, nil
	}

	// All remaining items must move ranges of the record's table.
	id := string(record.Key[:message.TableID])
	inTable := func(key []byte) bool { return len(key) > message.TableID && string(key[:message.TableID]) == id }
	isInvalid := func(x message.Item) bool { return !isMove(x) || !inTable(x.Key) || !inTable(x.Last) }
	if slices.ContainsFunc(items[at:], isInvalid) {
		return nil, nil
	}

	r, _ = slots.Parse(record.Data) // nil if the record is malformed
	return r, items[at:]
}

// setsRecord reports whether an item sets a table's placement record.
func setsRecord(x message.Item) bool { return x.Kind == message.SetKey && slots.IsRecord(x.Key) }

// keyLeaves reports whether a key belongs to another company than source under the record r.
func keyLeaves(source message.CompanyID, r *slots.Record, key []byte) bool {
	return slots.Placed(key) && r.Owner(key) != source
}

// planMove chooses where the next batch ends, within the limits of the OUTBOUND request m. It returns the first key after the
// batch, or nil if all remaining keys fit. A batch has at least one key. maxScan limits the keys that are examined, whether they
// move or not.
//
// A mirrored document has a second key with the same suffix, the note that stores its replication state. The two are adjacent in
// the order of the move, and a batch separates them only if they do not fit into a message together.
//
// So there are two kinds of limits. maxScan and the limits of the request are soft: a batch exceeds them to include a note.
// fetchBytes is hard. For example, let MaxKeys be 2, and let the documents A, B and C leave, of which B has a note. The batch is
// then A, B and the note of B, and planMove returns the key of C.
func planMove(tree *keytree.Tree, source message.CompanyID, m *message.Message, maxScan int) []byte {
	items, _ := message.ParseItems(m.Data) // the company has checked them
	r, ranges := splitMove(items)

	// List the first keys of each range, and merge them in the order in which they move. That is by suffix first (slots.Position).
	type keyEntry struct {
		key string
		keytree.Entry
	}
	var entries []keyEntry
	for _, x := range ranges {
		n := 0
		tree.Range(x.Key, x.Last, func(key []byte, k keytree.Entry) bool {
			if slots.Placed(key) { // the key belongs to a slot, unlike the table's marker and record
				entries = append(entries, keyEntry{string(key), k})
				n++
			}
			return n <= maxScan+maxMoveRanges // a few more than maxScan, because a batch may continue past it to include a note
		})
	}
	slices.SortFunc(entries, func(a, b keyEntry) int {
		return slots.PositionOf(a.key).Compare(slots.PositionOf(b.key))
	})

	var keys, size uint64 // of the batch so far
	q := m.OutboundRequest()
	for i, k := range entries {
		key := []byte(k.key)
		var cost uint64 // 0 for a key that stays
		if keyLeaves(source, r, key) {
			cost = uint64(len(key)) + k.Size() + movedItemOverhead
		}

		// The batch is full if enough keys were examined, or if this key would take it over the request's limits. Those limits
		// apply neither to a key that stays nor to the first key that leaves.
		overLimit := keys >= q.MaxKeys || size+cost > q.MaxBytes
		full := i >= maxScan || (cost > 0 && keys > 0 && overLimit)
		if full {
			if size+cost > fetchBytes { // the key cannot join the batch, even to stay with its document
				return key
			}
			// A document and its note stay in one batch. Adjoins reports whether two keys are such a pair. An empty batch is
			// never full, so there is a previous entry.
			previous := slots.PositionOf(entries[i-1].key)
			if !slots.PositionOf(k.key).Adjoins(previous) {
				return key
			}
		}

		if cost > 0 {
			keys++
			size += cost
		}
	}
	return nil
}

// moveBatch collects the keys that leave a company, as the items that store them in another.
type moveBatch struct {
	Source message.CompanyID
	Record *slots.Record // the new placement record, which says which keys leave
	Items  []byte        // an encoded SetKey for each key
	Reply  message.OutboundReply
}

// Add adds the keys that leave the range of a MoveKeys. value reads a key's value. Add reports whether all of the keys fit. They
// may not, because planMove chose the range before it was locked, and writers may have added keys in between.
func (b *moveBatch) Add(tree *keytree.Tree, x *message.Item, value func(keytree.Entry) []byte) bool {
	fits := true
	tree.Range(x.Key, x.Last, func(key []byte, k keytree.Entry) bool {
		if !keyLeaves(b.Source, b.Record, key) {
			return true
		}

		size := uint64(len(b.Items)+len(key)+movedItemOverhead) + k.Size()
		fits = b.Reply.Keys < fetchKeys && size <= fetchBytes
		if !fits {
			return false
		}

		b.Items = message.AppendItem(b.Items, &message.Item{
			Kind:     message.SetKey,
			Key:      key,
			Value:    k.Kind,
			Data:     value(k),
			Version:  k.Version,
			Deadline: k.Deadline(),
		})
		b.Reply.Keys++
		b.Reply.Bytes += uint64(len(key)) + k.Size()
		return true
	})
	return fits
}

// moveExempt reports whether items are a step of a move that this company must accept even if it is full. Company.place asks it.
// There are two such steps:
//
//   - The step sets the record, but brings no keys, as in the source company. Otherwise keys could not leave a full company.
//   - The step brings keys back, because the move was canceled. Otherwise a move between two full companies could neither finish
//     nor be canceled.
//
// The reserve (keyspace.go) does not limit such a step (KEYS4), because writers may have refilled all the space that the move had
// freed. The company then exceeds its capacity by at most the keys that return. That excess cannot accumulate, since the company
// accepts no new data until it is within its capacity.
func moveExempt(items []message.Item) bool {
	at := slices.IndexFunc(items, setsRecord)
	if at < 0 {
		return false
	}

	bringsKey := func(x message.Item) bool { return x.Kind == message.SetKey && slots.Placed(x.Key) }
	// The type number of the record's value is slots.Returning if a canceled move is bringing the keys back.
	return items[at].Value == slots.Returning || !slices.ContainsFunc(items, bringsKey)
}
