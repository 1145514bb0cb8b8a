package company

import (
	"bytes"
	"cmp"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// This file implements reads of keys.

// get serves GET.
func (c *Company) get(m *message.Message) *message.Message {
	if owner := c.redirectTarget(m.Data, m.Value); owner != 0 {
		r := movedTo(slots.AppendRedirect(nil, 0, owner))
		r.Index = c.index
		return r.Answer(m)
	}

	var x Result
	k, found := c.tables.keys.Find(m.Data)
	if !found {
		newest, index := c.absentVersion(m.Data)
		x = WithView(Result{Index: index}, message.GetReply{Newest: newest})
	} else {
		reply := message.GetReply{Version: k.Version, Type: k.Kind, Size: k.Size()}
		x = WithView(Result{Index: c.index, Address: k.At}, reply)
		x.Token = k.Deadline() // see Deadline
	}

	a := x.Answer(m)
	if found && k.Size() > 0 {
		a.Data = c.copyValue(k)
	}
	if c.anyKeyLocked() {
		c.markKeysInDoubt(a, string(m.Data), string(m.Data)+"\x00")
	}
	return a
}

// scan serves SCAN.
func (c *Company) scan(m *message.Message) *message.Message {
	items, _ := message.ParseItems(m.Data) // exactly one: see checkItems
	if a := c.redirectRead(m, items); a != nil {
		return a
	}
	x := &items[0]
	a := (&Result{Index: c.index}).Answer(m)

	// Only a drop, which scans to the end of all key spaces, may see what is left of its table.
	withinTable := len(x.Key) > message.TableID && len(x.Last) > message.TableID && x.Last[message.TableID] != 0xff
	if withinTable && c.isDropped(x.Key) {
		return m.Answer(message.Missing, "the table or namespace has been dropped; run `kv tables` to list the others")
	}

	var stop []byte
	if message.ScanMode(m.Value) != message.ScanTotal {
		source := keytree.Source{
			Range:   c.tables.keys.Range,
			Read:    func(at message.Addr, value []byte) { c.pages.ReadAt(c.off(at), value) },
			MaxRows: uint64(c.thresholds.ReplyRows),
		}
		stop = keytree.Scan(source, m, x, a)
	} else if refused := c.checkKeyLocks(m, x); refused != nil && m.Size != 0 {
		refused.Index = c.index
		return refused.Answer(m)
	} else {
		c.tables.keys.Total(x, c.tables.dropped.Last(x, c.index), a)
	}

	c.markKeysInDoubt(a, string(x.Key), cmp.Or(string(stop), string(x.Last)))
	return a
}

// markKeysInDoubt is like markBytesInDoubt for the keys in [from, before).
func (c *Company) markKeysInDoubt(a *message.Message, from, before string) {
	doubts := map[*preparedTxn]bool{}
	note := func(l keyLock) bool {
		if l.changes && !doubts[l.owner] {
			doubts[l.owner] = true
			a.Data = message.AppendDoubt(a.Data, message.Doubt{Txn: l.owner.txn, Home: l.owner.home})
		}
		return true
	}
	ordered.AscendRange(c.tables.locks, keyLock{from: from}, keyLock{from: before}, note)
	c.rangeLocks(from, before, note)

	if len(doubts) > 0 {
		a.Status = message.Retry
		a.Text = "the keys are locked by a prepared transaction; try again"
	}
}

// Keys lists up to limit keys in [from, before). It does not show the changes of prepared transactions.
func (c *Company) Keys(from, before string, limit int) (rows []message.Row) {
	c.tables.keys.Range([]byte(from), []byte(before), func(key []byte, k keytree.Entry) bool {
		rows = append(rows, k.Row(bytes.Clone(key)))
		return len(rows) < limit
	})
	return rows
}

// KeyTree returns the company's keys, which the caller must not change.
func (c *Company) KeyTree() *keytree.Tree { return c.tables.keys }

// KeyView is a range of a company's keys at one instant. It may be read while the company applies entries.
type KeyView = keytree.View

// ViewKeys captures the range of a CheckKeys item in constant time. It refuses while a prepared transaction is about to change a key
// in the range. Like Snapshot, it needs exclusive access to the company.
func (c *Company) ViewKeys(x *message.Item) (*KeyView, *Result) {
	if refused := c.checkKeyLocks(new(message.Message), x); refused != nil {
		return nil, refused
	}

	keys := c.tables.keys.Snapshot()
	pages := c.pages.Snapshot()
	return keytree.NewView(keys, x.Key, x.Last, pages, c.cfg.Base, c.thresholds.ReplyRows), nil
}
