package slots

import (
	"math/bits"

	"dmalloc/message"
)

// A company refuses items whose keys it does not own with Elsewhere. The reply's Value is the company to ask for the first of
// them, or 0 if a range or a marker was not covered. Its Blocks say where each item belongs, because a company remembers the
// blocks of a reply but not its data, and a retry under an idempotency key has to follow the same redirects.
//
// A block is a bitmap of 64 items: Address is the index of the first, Size has a bit for each, and Company is their owner.

// AppendRedirect notes that an item belongs to company c. Items must be added in order. It leaves out what exceeds a message;
// the next attempt then gets another redirect.
func AppendRedirect(blocks []message.Block, item int, c message.CompanyID) []message.Block {
	first := message.Addr(item &^ 63) // of the item's group of 64
	bit := uint64(1) << (item & 63)
	for i := len(blocks) - 1; i >= 0 && blocks[i].Address == first; i-- {
		if blocks[i].Company == c {
			blocks[i].Size |= bit
			return blocks
		}
	}
	if len(blocks) == message.MaxBlocks {
		return blocks
	}
	return append(blocks, message.Block{Address: first, Size: bit, Company: c})
}

// IsRedirect reports whether a reply, which may be nil, names other companies for keys. The Elsewhere that concerns an
// allocation has an address.
func IsRedirect(a *message.Message) bool {
	return a != nil && a.Status == message.Elsewhere && a.Address == 0 && a.Value != 0
}

// Targets returns the company to ask for each of the n items of a redirected request. It is 0 for an item that can stay.
func Targets(a *message.Message, n int) []message.CompanyID {
	targets := make([]message.CompanyID, n)
	for _, b := range a.Blocks {
		for rest := b.Size; rest != 0; rest &= rest - 1 { // visits each set bit
			item := uint64(b.Address) + uint64(bits.TrailingZeros64(rest))
			if item < uint64(n) {
				targets[item] = b.Company
			}
		}
	}
	return targets
}
