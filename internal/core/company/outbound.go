package company

import (
	"slices"

	"dmalloc/internal/core/keytree"
	"dmalloc/internal/core/ordered"
	"dmalloc/internal/core/slots"
	"dmalloc/message"
)

// This file has the source's part of a move: the item MoveKeys, and the read OUTBOUND. See slots.Mover for the protocol.

const (
	// planScan is the number of keys, moving or not, after which a batch ends. All of them are locked while it moves.
	planScan = 4096
	// fetchKeys and fetchBytes limit the keys of one batch, so that they fit into a CHANGE along with the record.
	fetchKeys  = message.MaxItems - 8
	fetchBytes = message.MaxData - 32<<10
	// itemOverhead is the most that a SetKey takes in addition to its key and value.
	itemOverhead = 40
	// maxRanges is the number of MoveKeys that one request may have.
	maxRanges = 8
)

func isMove(x message.Item) bool { return x.Kind == message.MoveKeys }

// splitMove returns the record that items set and the MoveKeys after it. r is nil if the items do not have that form.
func splitMove(items []message.Item) (r *slots.Record, ranges []message.Item) {
	at := slices.IndexFunc(items, isMove)
	if at < 1 || len(items)-at > maxRanges || items[at-1].Kind != message.SetKey || !slots.IsRecord(items[at-1].Key) {
		return nil, nil
	}
	id := string(items[at-1].Key[:message.TableID])
	inTable := func(key []byte) bool { return len(key) > message.TableID && string(key[:message.TableID]) == id }
	if slices.ContainsFunc(items[at:], func(x message.Item) bool { return !isMove(x) || !inTable(x.Key) || !inTable(x.Last) }) {
		return nil, nil
	}
	r, _ = slots.Parse(items[at-1].Data)
	return r, items[at:]
}

// checkMove refuses MoveKeys items unless they end the request, and follow the record that says which keys leave.
func checkMove(m *message.Message, items []message.Item) *Result {
	if m.Op != message.OUTBOUND && !slices.ContainsFunc(items, isMove) {
		return nil
	}
	if r, _ := splitMove(items); r == nil || len(m.Data) > message.MaxData/2 {
		return wrong("a move ends with the table's placement record, followed by up to %d ranges of its keys", maxRanges)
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
	sent, _ := message.ParseItems(data) // items have their TTLs converted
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
			version, index = min(version, l.newest), min(index, l.newest)
		}
		return !l.changes
	})
	return version, index
}

// rangeLocks calls f with the locks on ranges that overlap [from, before), until it returns false.
func (c *Company) rangeLocks(from, before string, f func(keyLock) bool) {
	if c.tables.ranges.Len() > 0 && from < before {
		ordered.Ascend(c.tables.ranges, func(l keyLock) bool { return l.from < before && (l.before <= from || l.before <= l.from || f(l)) })
	}
}

// belongsElsewhere reports whether a key belongs to another company under the record r.
func (c *Company) belongsElsewhere(r *slots.Record, key []byte) bool {
	return slots.Placed(key) && r.Owner(key) != c.cfg.ID
}

// moveOut performs a MoveKeys.
func (c *Company) moveOut(e *entry, x *message.Item) {
	r := c.placementOf(x.Key) // the preceding item has set it: see checkMove
	var gone []message.Item
	c.tables.keys.Range(x.Key, x.Last, func(key []byte, k keytree.Entry) bool {
		// A mover commits only when no key is locked. If it did not wait, a prepared transaction still needs the key's space.
		if c.belongsElsewhere(r, key) && !c.isLocked(string(key)) {
			gone = append(gone, message.Item{Kind: message.DropKey, Key: slices.Clone(key), Version: k.Version})
		}
		return true
	})
	for i := range gone {
		c.setKeyAs(e, &gone[i], 0, 0)
	}
}

func (c *Company) isLocked(key string) (locked bool) {
	ordered.AscendRange(c.tables.locks, keyLock{from: key}, keyLock{from: key + "\x00"}, func(keyLock) bool {
		locked = true
		return false
	})
	return locked
}

// outbound serves OUTBOUND.
func (c *Company) outbound(m *message.Message) *message.Message {
	var r Result
	if m.Txn.IsZero() {
		r = c.planBatch(m)
	} else {
		r = c.fetchBatch(m)
	}
	r.Index = c.index
	return r.Answer(m)
}

// planBatch returns the first key after a batch of at most m.Value keys and m.Size bytes, or no key if the batch can have all.
// A batch has at least one key, and it separates a document from its note only if they do not fit into a message together.
func (c *Company) planBatch(m *message.Message) Result {
	items, _ := message.ParseItems(m.Data) // checkOutbound has checked them
	r, ranges := splitMove(items)
	var entries []keyEntry
	for _, x := range ranges {
		n := 0
		c.tables.keys.Range(x.Key, x.Last, func(key []byte, k keytree.Entry) bool {
			if slots.Placed(key) {
				entries, n = append(entries, keyEntry{string(key), k}), n+1
			}
			return n <= planScan+maxRanges
		})
	}
	slices.SortFunc(entries, func(a, b keyEntry) int { return slots.PositionOf(a.key).Compare(slots.PositionOf(b.key)) })
	var keys, size uint64
	q := m.OutboundRequest()
	for i, k := range entries {
		key, more := []byte(k.key), uint64(0)
		if c.belongsElsewhere(r, key) {
			more = uint64(len(key)) + k.Size() + itemOverhead
		}
		full := i >= planScan || more > 0 && keys > 0 && (keys >= q.MaxKeys || size+more > q.MaxBytes)
		if full && (size+more > fetchBytes || !slots.PositionOf(k.key).Adjoins(slots.PositionOf(entries[i-1].key))) {
			return Result{Data: key}
		}
		if more > 0 {
			keys, size = keys+1, size+more
		}
	}
	return Result{}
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
	var data []byte
	out := message.OutboundReply{Newest: max(c.tables.newest, c.index)}
	for _, x := range ranges {
		var blocker *preparedTxn
		ordered.AscendRange(c.tables.locks, keyLock{from: string(x.Key)}, keyLock{from: string(x.Last)}, func(l keyLock) bool {
			if c.belongsElsewhere(r, []byte(l.from)) {
				blocker = l.owner
			}
			return blocker == nil
		})
		if blocker != nil {
			return *keyConflict(blocker)
		}
		fits := true
		c.tables.keys.Range(x.Key, x.Last, func(key []byte, k keytree.Entry) bool {
			if !c.belongsElsewhere(r, key) {
				return true
			}
			if fits = out.Keys < fetchKeys && uint64(len(data)+len(key)+itemOverhead)+k.Size() <= fetchBytes; fits {
				data = message.AppendItem(data, &message.Item{Kind: message.SetKey, Key: key, Value: k.Kind, Data: c.copyValue(k), Version: k.Version, Deadline: k.Deadline()})
				out.Keys, out.Bytes = out.Keys+1, out.Bytes+uint64(len(key))+k.Size()
			}
			return fits
		})
		if !fits {
			return refuse(message.OutOfBounds, "the keys that transaction %s moves do not fit into one message; abort it, and move a shorter range", m.Txn)
		}
	}
	return WithView(Result{Data: data}, out)
}

// exemptMove reports whether items are a step of a move that a full company must accept: one that brings no keys, or that brings them
// back. Otherwise keys could not leave a full company, and a move between two full ones could neither finish nor be canceled.
//
// The reserve does not limit such a step (KEYS4), because writers may have refilled all the space that the move had freed. The excess
// is at most what the target held. It cannot accumulate, since the company accepts no new data until it is within its capacity.
func exemptMove(items []message.Item) bool {
	at := slices.IndexFunc(items, setsRecord)
	return at >= 0 && (items[at].Value == slots.Returning ||
		!slices.ContainsFunc(items, func(x message.Item) bool { return x.Kind == message.SetKey && slots.Placed(x.Key) }))
}
