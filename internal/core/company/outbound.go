package company

import (
	"cmp"
	"slices"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// This file has the source's part of a move: the item MoveKeys, and the read OUTBOUND. See slots.Mover for the protocol.

// checkMove refuses MoveKeys items unless they end the request, and follow the record that says which keys leave.
func checkMove(m *message.Message, items []message.Item) *Result {
	if m.Op != message.OUTBOUND && !slices.ContainsFunc(items, isMove) {
		return nil
	}
	if r, _ := splitMove(items); r == nil || len(m.Data) > message.MaxData/2 {
		return wrong("a move ends with the table's placement record, followed by up to %d ranges of its keys", maxMoveRanges)
	}
	return nil
}

func (Config) checkOutbound(m *message.Message) *Result {
	if !m.Txn.IsZero() {
		return nil
	}
	items, err := message.ParseItems(m.Data)
	if err != nil {
		return wrong("%v", err)
	}
	return checkMove(m, items)
}

// stampMove returns the items to store in a prepared transaction. It sets the Value of each MoveKeys to the company's newest version
// or index: see absentVersion.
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

// absentVersion returns the version and the index that a GET reports for an absent key. Watchers ignore later versions unless they exceed
// both. If the key is leaving, its next company knows only the numbers that were used here before the move read it (SLOTS3).
func (c *Company) absentVersion(key []byte) (version, index uint64) {
	version, index = c.tables.newest, c.index
	c.rangeLocks(string(key), string(key)+"\x00", func(l keyLock) bool {
		if l.changes {
			version = min(version, l.newest)
			index = min(index, l.newest)
		}
		return !l.changes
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

// moveOut performs a MoveKeys.
func (c *Company) moveOut(e *entry, x *message.Item) {
	r := c.placementOf(x.Key) // the preceding item has set it: see checkMove
	var gone []message.Item
	c.tables.keys.Range(x.Key, x.Last, func(key []byte, k keytree.Entry) bool {
		// A mover commits only when no key is locked. If it did not wait, a prepared transaction still needs the key's space.
		if keyLeaves(c.cfg.ID, r, key) && !c.isLocked(string(key)) {
			gone = append(gone, message.Item{Kind: message.DropKey, Key: slices.Clone(key), Version: k.Version})
		}
		return true
	})
	for i := range gone {
		c.setKeyAs(e, &gone[i], 0, 0)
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
		Reply:  message.OutboundReply{Newest: max(c.tables.newest, c.index)},
	}
	for _, x := range ranges {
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
