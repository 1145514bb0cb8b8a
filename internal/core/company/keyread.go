package company

import (
	"bytes"
	"cmp"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// This file implements reads of keys: GET for one key, and SCAN for a range.
//
// A read does not wait for a prepared transaction that is about to change its keys, and only that transaction's home knows whether
// it has committed. The reply therefore has the present data, the status Retry, and a list of such in-doubt transactions. The data
// is valid if none of them has committed.

// get serves GET, which reads the key in m.Data.
func (c *Company) get(m *message.Message) *message.Message {
	// If the key's slot has moved, send the client to the company that has it now.
	route := m.Value // the key's original company if a redirect led the client here, and otherwise 0
	if owner := c.redirectTarget(m.Data, route); owner != 0 {
		r := movedTo(slots.AppendRedirect(nil, 0, owner))
		r.Index = c.index
		return r.Answer(m)
	}

	var x Result
	k, found := c.tables.keys.Find(m.Data)
	if !found {
		// The reply for an absent key has a version too, which separates the key's past versions from its future ones. A watcher
		// uses it to tell which changes are news.
		newest, index := c.absentVersion(m.Data)
		x = WithView(Result{Index: index}, message.GetReply{Newest: newest})
	} else {
		reply := message.GetReply{Version: k.Version, Type: k.Kind, Size: k.Size()}
		x = WithView(Result{Index: c.index, Address: k.At}, reply)
		// Token carries the key's deadline to ReadAt (expiry.go), which knows the time and replaces it with the time that is left.
		x.Token = k.Deadline()
	}

	a := x.Answer(m)
	if found && k.Size() > message.ShortData && m.WantsBrief() {
		a.Omit(k.Size())
		return a
	}
	if found && k.Size() > 0 {
		a.Data = c.copyValue(k)
	}
	if c.anyKeyLocked() {
		c.markKeysInDoubt(a, string(m.Data), string(m.Data)+"\x00") // the range that contains only this key
	}
	return a
}

// scan serves SCAN, whose one item is a range of keys. The mode in m.Value selects between listing the keys and counting them.
func (c *Company) scan(m *message.Message) *message.Message {
	items, _ := message.ParseItems(m.Data) // exactly one: see checkItems
	if a := c.redirectRead(m, items); a != nil {
		return a
	}
	x := &items[0]
	a := (&Result{Index: c.index}).Answer(m)

	// A table that is being dropped refuses scans, except those of the client that drops it, which must find the remaining keys.
	// That client is recognized by the end of its range, x.Last. The byte after the table's ID selects a key space, such as the
	// users' keys, and only that client ends its range at the space 0xff, which follows all real ones.
	const afterAllSpaces = 0xff
	withinTable := len(x.Key) > message.TableID && len(x.Last) > message.TableID && x.Last[message.TableID] != afterAllSpaces
	if withinTable && c.isDropped(x.Key) {
		return m.Answer(message.Missing, "the table or namespace has been dropped; run `kv tables` to list the others")
	}

	// There are three outcomes: a listing, the refusal of a count, or a count.
	var stop []byte // where the reply ends, if that is before the end of the range
	if message.ScanMode(m.Value) != message.ScanTotal {
		// Walk the range, for as many keys as the request and the size of a reply allow.
		source := keytree.Source{
			Range:   c.tables.keys.Range,
			Read:    func(at message.Addr, value []byte) { c.pages.ReadAt(c.off(at), value) },
			MaxRows: uint64(c.thresholds.ReplyRows),
			Brief:   m.WantsBrief(),
		}
		if isLock(x.Key) {
			source.Range = c.rangeOfLocks
			message.Set(a, message.ScanPage{NowMS: lockScanTime})
		}
		stop = keytree.Scan(source, m, x, a)
		if a.Omitted() {
			return a
		}
	} else if refused := c.checkKeyLocks(m, x); refused != nil && m.Size != 0 {
		// In a ScanTotal, a Size other than 0 asks for a Conflict, instead of a list of in-doubt transactions, if a prepared
		// transaction is about to change the range. The client asks for that when it adds up the counts of several companies.
		refused.Index = c.index
		return refused.Answer(m)
	} else {
		// Count the whole range without walking it. The reply also says when a key was last removed, so that a client that gets the
		// same reply twice knows that no key was added or removed in between.
		c.tables.keys.Total(x, c.tables.dropped.Last(x, c.index), a)
	}

	// Only the keys that the reply covers can be in doubt.
	c.markKeysInDoubt(a, string(x.Key), cmp.Or(string(stop), string(x.Last)))
	return a
}

// markKeysInDoubt appends to the reply a the prepared transactions that will change keys in [from, before). If there are any, it
// sets the status to Retry: the data in the reply is valid only if none of them has committed.
func (c *Company) markKeysInDoubt(a *message.Message, from, before string) {
	doubts := map[*preparedTxn]bool{}
	note := func(l keyLock) bool {
		if l.changes && !doubts[l.owner] {
			doubts[l.owner] = true
			a.Data = message.AppendDoubt(a.Data, message.Doubt{Txn: l.owner.txn, Home: l.owner.home})
		}
		return true
	}
	ordered.AscendRange(c.tables.locks, keyLock{from: from}, keyLock{from: before}, note) // the locks on single keys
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
	// An empty message belongs to no transaction, so the locks of every prepared transaction count.
	if refused := c.checkKeyLocks(new(message.Message), x); refused != nil {
		return nil, refused
	}

	keys := c.tables.keys.Snapshot()
	pages := c.pages.Snapshot()
	return keytree.NewView(keys, x.Key, x.Last, pages, c.cfg.Base, c.thresholds.ReplyRows), nil
}
