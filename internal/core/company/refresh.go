package company

import (
	"dmalloc/internal/core/company/keytree"
	"dmalloc/message"
)

// refreshRowOverhead is the maximum size of a row without its value.
const refreshRowOverhead = 32

// refresh serves REFRESH, with which a client brings many cached keys up to date at once. Each item has a key and, in Value, the
// version that the client has. The reply has a row for each key whose version differs, with its value, for as many items as fit. A row
// that is marked Alone has no value, and tells the client to read that key with a GET.
func (c *Company) refresh(m *message.Message) *message.Message {
	items, _ := message.ParseItems(m.Data) // checkItems has validated them
	x := Result{Index: c.index}
	limit := int(min(m.Size, message.MaxData)) // the size that the client allows for the reply; 0 asks for versions without values

	// Find how many items fit into the reply. The first may exceed limit.
	entries := make([]keytree.Entry, 0, len(items))
	size := 0
	for i := range items {
		k, _ := c.tables.keys.Find(items[i].Key)
		n := refreshRowOverhead
		if limit > 0 && k.Version != items[i].Value {
			n += int(k.Size())
		}
		total := size + n
		overLimit := limit > 0 && total > limit && i > 0
		if total > message.MaxData || overLimit {
			break
		}
		size = total
		entries = append(entries, k)
	}

	a := x.Answer(m)
	a.Data = make([]byte, 0, size)
	// Encode the rows. An absent key has the zero entry, and so version 0.
	for i, k := range entries {
		row := message.RefreshRow{Item: uint64(i), Version: k.Version}
		switch {
		case c.checkKeyLocks(&message.Message{}, &items[i]) != nil:
			// A prepared transaction will change the key, and only its home knows whether it has committed.
			row.Alone = true
		case c.redirectTarget(items[i].Key, uint64(items[i].Route)) != 0: // the key has moved; a GET tells the client where
			row.Alone = true
		case k.Version == items[i].Value:
			continue
		case limit > 0 && k.Size() > 0:
			row.Value = c.copyValue(k)
		}
		a.Data = message.AppendRefreshRow(a.Data, &row)
	}
	message.Set(a, message.RefreshReply{Examined: uint64(len(entries)), Newest: c.tables.newest})
	return a
}
