package rpc

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"dmalloc/message"
)

// Receipts collects the IDs of the provable changes that were made with one context. It is safe for concurrent use.
type Receipts struct {
	mu     sync.Mutex
	leaves []LeafID
}

type receiptsKey struct{}

// WithReceipts returns a context whose changes can be proved at any later time with Heap.Receipt. Each change takes
// slightly longer, and uses 64 bytes and a line of text on the disks of its company's owners.
func WithReceipts(ctx context.Context) (context.Context, *Receipts) {
	r := new(Receipts)
	return context.WithValue(ctx, receiptsKey{}, r), r
}

// Leaves lists the changes so far. A write of more than 4 MiB has several leaves. A transaction has one, in the company that
// decided it.
func (r *Receipts) Leaves() []LeafID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.leaves)
}

// LeafID identifies a provable change as a leaf of a company's Merkle tree.
type LeafID struct {
	Company    message.CompanyID
	Generation uint64 // of the company
	Number     uint64 // from 0
}

// String formats the ID as company-generation-number, such as 1-0-17.
func (l LeafID) String() string { return fmt.Sprintf("%d-%d-%d", l.Company, l.Generation, l.Number) }

// MarshalText encodes the ID as String does.
func (l LeafID) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText decodes the ID as [ParseLeafID] does.
func (l *LeafID) UnmarshalText(b []byte) (err error) {
	*l, err = ParseLeafID(string(b))
	return err
}

// ParseLeafID parses the result of [LeafID.String].
func ParseLeafID(s string) (l LeafID, err error) {
	_, scanErr := fmt.Sscanf(s, "%d-%d-%d", &l.Company, &l.Generation, &l.Number)
	canonical := scanErr == nil && l.String() == s // Sscanf accepts leading zeros and trailing text
	if !canonical || l.Number >= 1<<62 {           // the size of a tree must fit into an int64
		return LeafID{}, message.Errorf(message.InvalidArgument, "invalid receipt ID %s: expected COMPANY-GENERATION-NUMBER, such as 1-0-17", message.Quote(s))
	}
	return l, nil
}

// requestReceipt flags m as needing a receipt if ctx asks for receipts and m's operation can have one. It returns the collector for
// collect, or nil if it did not flag m.
func requestReceipt(ctx context.Context, m *message.Message) *Receipts {
	if !m.Op.Spec().Receipt {
		return nil
	}
	r, _ := ctx.Value(receiptsKey{}).(*Receipts)
	if r != nil {
		m.Flags |= message.Receipt
	}
	return r
}

// WantsReceipts reports whether ctx asks for receipts.
func WantsReceipts(ctx context.Context) bool { return ctx.Value(receiptsKey{}) != nil }

// collect adds the leaf that the reply a names to r. Both r and a may be nil.
func (r *Receipts) collect(company message.CompanyID, a *message.Message) {
	if r == nil || a == nil || a.Status != message.Done {
		return
	}
	if leaf, ok := a.Leaf(); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.leaves = append(r.leaves, LeafID{Company: company, Generation: message.GenerationOf(a.Index), Number: leaf})
	}
}

// AdoptReceipts adds the changes that a node has made on the caller's behalf to the Receipts of ctx. leaves has the format of
// LeafID.String.
func AdoptReceipts(ctx context.Context, leaves []string) {
	r, _ := ctx.Value(receiptsKey{}).(*Receipts)
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, text := range leaves {
		if l, err := ParseLeafID(text); err == nil {
			r.leaves = append(r.leaves, l)
		}
	}
}

// WithoutReceipts returns a context whose changes get no receipts, even if those of ctx do.
func WithoutReceipts(ctx context.Context) context.Context {
	return context.WithValue(ctx, receiptsKey{}, nil)
}
