package company

import (
	"dmalloc/internal/core/ordered"
	"dmalloc/internal/core/page"
	"dmalloc/message"
)

// viewBytes is the size of a reply from a KeyView, unless its first row is larger.
const viewBytes = message.MaxData / 4

// KeyView is a range of a company's keys at one instant. It shares their memory, copy-on-write, and may be read while the
// company applies entries.
type KeyView struct {
	from, before string
	base         message.Addr
	cells        ordered.Tree[*cell]
	pages        *page.Snapshot
}

// ViewKeys captures the range of a CheckKeys item in constant time. It refuses while a prepared transaction is about to change a key
// in the range. Like Snapshot, it needs exclusive access to the company.
func (c *Company) ViewKeys(x *message.Item) (*KeyView, *Result) {
	if refused := c.pledgedKeys(new(message.Message), x); refused != nil {
		return nil, refused
	}
	return &KeyView{string(x.Key), string(x.Last), c.cfg.Base, ordered.Clone(c.tables.cells), c.pages.Snapshot()}, nil
}

// Rows encodes the next rows, starting at a key, as for message.ScanValues. more reports that others follow.
func (v *KeyView) Rows(from []byte) (rows []byte, more bool) {
	var r message.Row
	ordered.AscendRange(v.cells, &cell{key: max(string(from), v.from)}, &cell{key: v.before}, func(k *cell) bool {
		if more = len(rows) > 0 && uint64(len(rows))+k.size() > viewBytes; more {
			return false
		}
		r = message.Row{Key: append(r.Key[:0], k.key...), Version: k.version, Kind: k.kind, Size: k.size(), Deadline: k.deadline(),
			Value: append(r.Value[:0], make([]byte, k.size())...)}
		if r.Size > 0 {
			v.pages.ReadAt(uint64(k.at-v.base), r.Value)
		}
		rows = message.AppendScanRow(rows, message.ScanValues, &r)
		return true
	})
	return rows, more
}

// End releases the view's memory. No call of Rows may run at the same time or later.
func (v *KeyView) End() { v.pages.End() }
