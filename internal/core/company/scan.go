package company

import (
	"crypto/sha256"

	"dmalloc/message"
)

// scanBytes is the size after which a reply to a SCAN ends. The rest of a message is for the prepared transactions that follow.
const scanBytes = message.MaxData / 2

// serveScan is SCAN. In the reply, Value is the number of keys, Length is 1 if it stops early, and Token is the mode.
func (c *Company) serveScan(m *message.Message) *message.Message {
	mode := message.ScanMode(m.Value)
	if mode == message.ScanRows || mode > message.ScanCount {
		return c.scan(m)
	}
	items, _ := message.ParseItems(m.Data) // exactly one: see changeable
	x, a := &items[0], (&Result{Index: c.index}).Answer(m)
	var before string // the reply describes the keys up to here
	if mode == message.ScanCount {
		before = c.countKeys(a, x)
	} else {
		before = c.listEntries(a, x, mode == message.ScanValues, m.Size)
	}
	a.Token, a.Size = m.Value, uint64(len(a.Data))
	c.doubtKeys(a, string(x.Key), before)
	return a
}

// entryOf describes a cell, without its value.
func (c *Company) entryOf(k *cell) message.Entry {
	return message.Entry{Row: message.Row{Key: []byte(k.key), Version: k.version, Kind: k.kind, Size: k.size}}
}

// listEntries fills a reply with entries, and returns the end of the range that they cover. The first value may exceed scanBytes,
// because it could not be listed otherwise. A second entry always follows it, so that the client learns the next key.
func (c *Company) listEntries(a *message.Message, x *message.Item, values bool, budget uint64) (before string) {
	var value []byte
	last := string(x.Key)
	c.keysFrom(string(x.Key), string(x.Last), func(k *cell) bool {
		if a.Value == x.Size || a.Value > 1 && len(a.Data) > scanBytes {
			a.Length = 1
			return false
		}
		e := c.entryOf(k)
		switch {
		case !values || k.size == 0:
		case k.size > budget || a.Value > 0 && uint64(len(a.Data))+k.size > scanBytes:
			a.Length = 1
		default:
			value = append(value[:0], make([]byte, k.size)...)
			c.pages.ReadAt(c.off(k.at), value)
			e.Value, budget = value, budget-k.size
		}
		a.Data, last = message.AppendEntry(a.Data, &e), k.key
		a.Value++
		return a.Length == 0
	})
	if a.Length == 1 {
		return last + "\x00"
	}
	return string(x.Last)
}

// countKeys puts a tally into a reply, and returns the end of the range that it covers.
func (c *Company) countKeys(a *message.Message, x *message.Item) (before string) {
	var t message.Tally
	var row []byte
	sum := sha256.New()
	before = string(x.Last)
	c.keysFrom(string(x.Key), before, func(k *cell) bool {
		if t.Count == x.Size {
			t.Next, before, a.Length = []byte(k.key), k.key, 1
			return false
		}
		row = message.AppendRow(row[:0], []byte(k.key), k.version)
		sum.Write(row)
		t.Count++
		return true
	})
	t.Digest = sum.Sum(nil)
	a.Value, a.Data = t.Count, message.AppendTally(nil, t)
	return before
}
