package company

import (
	"dmalloc/internal/core/keytree"
	"dmalloc/message"
)

// refreshRow is what a row takes beside its value, at most.
const refreshRowOverhead = 32

// refresh is REFRESH: which keys have other versions than its items say, and their values, as many as fit. Value says how many items were
// looked at, and Length is the newest version of all keys.
func (c *Company) refresh(m *message.Message) *message.Message {
	items, _ := message.ParseItems(m.Data) // see changeable
	x := Result{Index: c.index, Length: c.tables.newest}
	limit := int(min(m.Size, message.MaxData))
	entries := make([]keytree.Entry, 0, len(items))
	size := 0
	for i := range items {
		k, _ := c.tables.keys.Find(items[i].Key)
		n := refreshRowOverhead
		if limit > 0 && k.Version != items[i].Value {
			n += int(k.Size())
		}
		if size += n; size > message.MaxData || limit > 0 && size > limit && i > 0 {
			size -= n
			break
		}
		entries = append(entries, k)
	}
	a := x.Answer(m)
	a.Data = make([]byte, 0, size)
	for i, k := range entries {
		row := message.RefreshRow{Item: uint64(i), Version: k.Version}
		switch {
		case c.checkKeyLocks(&message.Message{}, &items[i]) != nil: // nobody knows here whether that has committed
			row.Alone = true
		case c.redirectTarget(items[i].Key, uint64(items[i].Route)) != 0: // a GET gets the redirect
			row.Alone = true
		case k.Version == items[i].Value:
			continue
		case limit > 0 && k.Size() > 0:
			row.Value = c.copyValue(k)
		}
		a.Data = message.AppendRefreshRow(a.Data, &row)
	}
	a.Value = uint64(len(entries))
	return a
}
