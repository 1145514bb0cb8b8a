package memory

import (
	"context"
	"iter"

	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// A layout says where the bytes of a range are stored. It has one extent for each block that the range touches, in address order.
// It comes from the allocation's home and not from the cache, so that all requests of a transfer agree on it.
type layout []extent

// extent is the part of a range that one company stores. Its fields are exported because a keyed write stores them as JSON.
type extent struct {
	Address message.Addr
	Size    uint64
	Company message.CompanyID
	Backing message.Addr // the address at which the company has the first byte
	Txn     message.Txn  // the transaction that made a spanning allocation; zero in its home company
}

// layoutOf looks up the n bytes at a. It fails like Fits unless they are in one allocation.
func (mc *Client) layoutOf(ctx context.Context, action string, a message.Addr, n uint64) (layout, error) {
	home, err := mc.CompanyOf(ctx, a)
	if err != nil {
		return nil, err
	}
	m := message.New(message.DUMP)
	m.Address = a
	answer, err := mc.Ask(ctx, home, m)
	if err != nil {
		return nil, err
	}
	if err := (message.Allocation{Address: answer.Address, Size: answer.Size}).Fits(action, a, n); err != nil {
		return nil, err
	}

	whole := layout{{Address: answer.Address, Size: answer.Size, Company: home, Backing: answer.Address}}
	if len(answer.Blocks) > 1 {
		whole[0].Size = answer.Blocks[0].Size
		for _, b := range answer.Blocks[1:] {
			whole = append(whole, extent{Address: b.Address, Size: b.Size, Company: b.Company, Backing: b.Behind, Txn: answer.Txn})
		}
	}
	return whole.within(a, n), nil
}

// within returns the layout of the n bytes at a.
func (l layout) within(a message.Addr, n uint64) (part layout) {
	for _, x := range l {
		from := max(x.Address, a)
		to := min(x.Address+message.Addr(x.Size), a+message.Addr(n))
		if from < to {
			part = append(part, x.slice(uint64(from-x.Address), uint64(to-from)))
		}
	}
	return part
}

// pieces divides the extents into pieces that each fit into one message, or one item of a transaction.
func (l layout) pieces() iter.Seq[extent] {
	return func(yield func(extent) bool) {
		for _, x := range l {
			for offset := uint64(0); offset < x.Size; offset += message.MaxData {
				if !yield(x.slice(offset, min(x.Size-offset, message.MaxData))) {
					return
				}
			}
		}
	}
}

// slice returns the n bytes of x that start at an offset.
func (x extent) slice(offset, n uint64) extent {
	x.Address += message.Addr(offset)
	x.Backing += message.Addr(offset)
	x.Size = n
	return x
}

// in returns the bytes of x within p, which holds the memory from a on.
func (x extent) in(p []byte, a message.Addr) []byte { return p[x.Address-a:][:x.Size] }

// readExtent sends a READ of x. since is 0, or makes it a catch-up read.
func (mc *Client) readExtent(ctx context.Context, x extent, since uint64) (*message.Message, error) {
	m := message.New(message.READ)
	span.Place{Backing: x.Backing, Txn: x.Txn}.Address(m)
	message.Set(m, message.CatchUpRequest{Size: x.Size, Since: since})
	if mc.Config.Confirm {
		m.Flags |= message.Confirm
	}
	answer, err := mc.Do(ctx, x.Company, m)
	if err != nil {
		return nil, err
	}
	return answer, explainStaleLayout(answer.Err(), x.Address, "nothing was read")
}

// explainStaleLayout rewords a refusal which shows that the allocation at a has been freed since its layout was looked up.
func explainStaleLayout(err error, a message.Addr, state string) error {
	switch message.CodeOf(err) {
	case message.Elsewhere, message.NotAllocated, message.OutOfBounds:
		return message.Errorf(message.NotAllocated, "the allocation that contained %s was freed during the transfer; %s", a, state)
	}
	return err
}
