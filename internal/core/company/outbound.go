package company

import (
	"cmp"
	"slices"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// This file has the source's part in moving a table's keys to another company. slots.Mover drives the move, in batches:
//
//  1. The read OUTBOUND, without a transaction, chooses where the next batch ends.
//  2. A PREPARE with the table's new placement record and MoveKeys items locks the batch's ranges.
//  3. OUTBOUND with that transaction returns the keys that leave, and the mover stores them in the target company, with
//     a CHANGE that is the transaction's commit point.
//  4. When COMMITPREPARED is applied here, moveOut removes those keys.

// checkMove refuses MoveKeys items unless they end the request, and follow the placement record that says which keys leave. An
// OUTBOUND must have such items; in other requests they are optional.
func checkMove(m *message.Message, items []message.Item) *Result {
	if m.Op != message.OUTBOUND && !slices.ContainsFunc(items, isMove) {
		return nil
	}
	if r, _ := splitMove(items); r == nil || len(m.Data) > message.MaxData/2 {
		return wrong("a move ends with the table's placement record, followed by up to %d ranges of its keys", maxMoveRanges)
	}
	return nil
}

// checkOutbound validates the arguments of OUTBOUND.
func (Config) checkOutbound(m *message.Message) *Result {
	if !m.Txn.IsZero() { // the items are those of the prepared transaction, which were checked then
		return nil
	}
	items, err := message.ParseItems(m.Data)
	if err != nil {
		return wrong("%v", err)
	}
	return checkMove(m, items)
}

// stampMove returns the encoded items to store in a prepared transaction. Unless the transaction is a move, that is a copy of
// data.
//
// In a move, it sets the Value of each MoveKeys, in items too, to an upper bound on the versions issued so far: the company's
// newest version or its index, whichever is greater. The lock on the range copies that stamp into keyLock.newest, for
// absentVersion. A snapshot stores items but no locks, which is why the stamp is in the items.
func (c *Company) stampMove(data []byte, items []message.Item) []byte {
	if !isMove(items[len(items)-1]) {
		return slices.Clone(data)
	}

	sent, _ := message.ParseItems(data) // parsed again, because the TTLs in items have been converted into deadlines
	var stamped []byte
	for i := range sent {
		if isMove(sent[i]) {
			sent[i].Value = max(c.tables.newest, c.index)
			items[i].Value = sent[i].Value
		}
		stamped = message.AppendItem(stamped, &sent[i])
	}
	return stamped
}

// absentVersion returns the version and the index that a GET reports for an absent key. A watcher ignores the key's later changes
// unless their versions exceed both. Normally these are the company's current numbers.
//
// While the key's range is moving, those could be too high. The target company is only sure to issue versions above the stamp of
// the move, so the watcher could ignore the key's creation there. Both numbers are therefore capped at that stamp (SLOTS3).
func (c *Company) absentVersion(key []byte) (version, index uint64) {
	version, index = c.tables.newest, c.index
	c.rangeLocks(string(key), string(key)+"\x00", func(l keyLock) bool {
		if l.changes { // a range that is locked for a change is being moved, so stampMove has set l.newest
			version = min(version, l.newest)
			index = min(index, l.newest)
		}
		return !l.changes // stop at the lock of the move
	})
	return version, index
}

// rangeLocks calls f with the locks on ranges that overlap [from, before), until it returns false.
func (c *Company) rangeLocks(from, before string, f func(keyLock) bool) {
	if c.tables.ranges.Len() > 0 && from < before {
		ordered.Ascend(c.tables.ranges, func(l keyLock) bool {
			if l.from >= before { // this lock and all later ones start after the range
				return false
			}
			if l.before <= from || l.before <= l.from { // it ends before the range, or is empty
				return true
			}
			return f(l)
		})
	}
}

// moveOut performs a MoveKeys: it removes the keys of the range that the table's new placement record assigns to another company.
func (c *Company) moveOut(e *entry, x *message.Item) {
	r := c.placementOf(x.Key) // the table's new record, which the preceding item has set: see checkMove
	var gone []message.Item   // collected first, because the index must not change during Range
	c.tables.keys.Range(x.Key, x.Last, func(key []byte, k keytree.Entry) bool {
		// A mover commits only when no key is locked. If a faulty one did not wait, a locked key stays, because a prepared
		// transaction may still need its space.
		if keyLeaves(c.cfg.ID, r, key) && !c.isLocked(string(key)) {
			gone = append(gone, message.Item{Kind: message.DropKey, Key: slices.Clone(key), Version: k.Version})
		}
		return true
	})
	for i := range gone {
		c.setKeyAs(e, &gone[i], 0, 0) // a removal needs no address and no new version
	}
}

// isLocked reports whether a prepared transaction has locked this single key. Locks on ranges do not count.
func (c *Company) isLocked(key string) (locked bool) {
	ordered.AscendRange(c.tables.locks, keyLock{from: key}, keyLock{from: key + "\x00"}, func(keyLock) bool {
		locked = true
		return false
	})
	return locked
}

// outbound serves OUTBOUND. Without a transaction, it plans the next batch of a move. With one, it returns that batch's keys.
func (c *Company) outbound(m *message.Message) *message.Message {
	var r Result
	if m.Txn.IsZero() {
		r.Data = planMove(c.tables.keys, c.cfg.ID, m, cmp.Or(c.thresholds.MoveScanKeys, planScan))
	} else {
		r = c.fetchBatch(m)
	}
	r.Index = c.index
	return r.Answer(m)
}

// fetchBatch returns the keys that a prepared transaction will remove, as the items that store them in another company.
func (c *Company) fetchBatch(m *message.Message) Result {
	p, prepared := c.prepared.Get(&preparedTxn{txn: m.Txn})
	if !prepared {
		return txnEnded(m)
	}

	items, _ := message.ParseItems(p.data)
	r, ranges := splitMove(items)
	if r == nil {
		return *wrong("transaction %s does not move keys", m.Txn)
	}

	batch := moveBatch{
		Source: c.cfg.ID,
		Record: r,
		// Newest is an upper bound on the versions that this company has issued.
		Reply: message.OutboundReply{Newest: max(c.tables.newest, c.index)},
	}
	for _, x := range ranges {
		// Refuse while an earlier transaction still has a lock on a key that leaves.
		var blocker *preparedTxn
		from, before := keyLock{from: string(x.Key)}, keyLock{from: string(x.Last)}
		ordered.AscendRange(c.tables.locks, from, before, func(l keyLock) bool {
			if keyLeaves(c.cfg.ID, r, []byte(l.from)) {
				blocker = l.owner
			}
			return blocker == nil
		})
		if blocker != nil {
			return *keyConflict(blocker)
		}

		if !batch.Add(c.tables.keys, &x, c.copyValue) {
			return refuse(message.OutOfBounds, "the keys that transaction %s moves do not fit into one message; abort it, and move a shorter range",
				m.Txn)
		}
	}
	return WithView(Result{Data: batch.Items}, batch.Reply)
}
