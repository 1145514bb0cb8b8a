package company

import (
	"cmp"
	"crypto/sha256"

	"dmalloc/message"
)

// scanBytes is the size after which a reply to a SCAN ends. The rest of a message is for the prepared transactions that follow.
const scanBytes = message.MaxData / 2

// scan is SCAN. The reply's Value is the number of keys, and its Length is a message.ScanLength.
func (c *Company) scan(m *message.Message) *message.Message {
	items, _ := message.ParseItems(m.Data) // exactly one: see changeable
	if a := c.redirectRead(m, items); a != nil {
		return a
	}
	x, a := &items[0], (&Result{Index: c.index}).Answer(m)
	mode := message.ScanMode(m.Value)
	if mode > message.ScanCount { // of a newer client, which sees from the reply that this node does not know it
		mode = message.ScanPlain
	}
	var stop string // where the reply ends, if that is before the end of the range
	if mode == message.ScanCount {
		stop = c.countKeys(a, x)
	} else {
		stop = c.listRows(a, x, mode, m.Size)
	}
	a.Size, a.Length = uint64(len(a.Data)), message.ScanLength(mode, stop != "")
	c.doubtKeys(a, string(x.Key), cmp.Or(stop, string(x.Last)))
	return a
}

// listRows fills a reply with rows. The first value may exceed scanBytes, because it could not be listed otherwise. A second row
// always follows it, so that the client learns the next key.
func (c *Company) listRows(a *message.Message, x *message.Item, mode message.ScanMode, budget uint64) (stop string) {
	var r message.Row
	last := string(x.Key)
	c.keysFrom(string(x.Key), string(x.Last), func(k *cell) bool {
		if a.Value == x.Size || a.Value > 1 && len(a.Data) > scanBytes {
			stop = last + "\x00"
			return false
		}
		r = message.Row{Key: append(r.Key[:0], k.key...), Version: k.version, Kind: k.kind, Size: k.size(), Deadline: k.deadline(), Value: r.Value[:0]}
		switch {
		case mode != message.ScanValues || r.Size == 0:
		case r.Size > budget || a.Value > 0 && uint64(len(a.Data))+r.Size > scanBytes:
			stop = k.key + "\x00"
		default:
			r.Value, budget = append(r.Value, make([]byte, r.Size)...), budget-r.Size
			c.pages.ReadAt(c.off(k.at), r.Value)
		}
		a.Data, last = message.AppendScanRow(a.Data, mode, &r), k.key
		a.Value++
		return stop == ""
	})
	return stop
}

// countKeys puts a tally into a reply.
func (c *Company) countKeys(a *message.Message, x *message.Item) (stop string) {
	var t message.Tally
	var row []byte
	sum := sha256.New()
	c.keysFrom(string(x.Key), string(x.Last), func(k *cell) bool {
		if t.Count == x.Size {
			t.Next, stop = []byte(k.key), k.key
			return false
		}
		row = message.AppendRow(row[:0], []byte(k.key), k.version)
		sum.Write(row)
		t.Count++
		return true
	})
	t.Digest = sum.Sum(nil)
	a.Value, a.Data = t.Count, message.AppendTally(nil, t)
	return stop
}
