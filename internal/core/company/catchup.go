package company

import "dmalloc/message"

// itemHeaderBytes is more than the encoding of a SetBytes item adds to its data.
const itemHeaderBytes = 16

// catchUp serves a catch-up read (message.CatchUpRequest) of the bytes at off, which the caller has found readable.
//
// The times of changes are not replicated state. Two owners may return different items, but either reply brings the client's copy
// up to date.
func (c *Company) catchUp(m *message.Message, off uint64) *message.Message {
	first, pages := pagesOf(off, m.Size)
	var changed []byteRange
	var total uint64
	for _, run := range c.pages.ChangedSince(first, pages, m.CatchUpRequest().Since, c.index) {
		from := max(run.First*message.PageSize, off)
		to := min((run.First+run.Pages)*message.PageSize, off+m.Size)
		total += to - from
		if total > message.MaxAtomic {
			r := refuse(message.Conflict, "more than %s of the %s at %s have changed; read them again", // REFUSAL5
				message.SizeText(message.MaxAtomic), message.SizeText(m.Size), m.Address)
			r.Index = c.index
			return r.Answer(m)
		}
		for ; from < to; from += message.MaxData { // the limit of one item
			changed = append(changed, byteRange{off: from, n: min(to-from, message.MaxData)})
		}
	}

	a := (&Result{Address: m.Address, Index: c.index}).Answer(m)
	a.Data = make([]byte, 0, int(total)+len(changed)*itemHeaderBytes)
	buffer := make([]byte, min(total, message.MaxData))
	for _, r := range changed {
		x := message.Item{Kind: message.SetBytes, Address: m.Address + message.Addr(r.off-off), Data: buffer[:r.n]}
		c.pages.ReadAt(r.off, x.Data)
		a.Data = message.AppendItem(a.Data, &x)
	}
	a.Size = uint64(len(a.Data))
	c.markBytesInDoubt(a, off, m.Size, a.Op.DataLimit())
	return a
}
