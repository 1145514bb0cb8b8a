package proofs

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// signBackoff separates the attempts to collect signatures. Right after a change, followers may not know yet that it is
// committed, so the first retries come quickly.
var signBackoff = backoff.Exponential{First: time.Millisecond, Max: retryInterval}

// Receipts collects the IDs of the provable changes that were made with one context. It is safe for concurrent use.
type Receipts struct {
	mu     sync.Mutex
	leaves []LeafID
}

type receiptsKey struct{}

// WithReceipts returns a context whose changes can be proved at any later time with [ProofClient.Receipt]. Each change takes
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

// Request flags m as needing a receipt if ctx asks for receipts and m's operation can have one. It returns the collector for
// [Collect], or nil if it did not flag m.
func Request(ctx context.Context, m *message.Message) *Receipts {
	if !m.Op.Spec().Receipt {
		return nil
	}
	r, _ := ctx.Value(receiptsKey{}).(*Receipts)
	if r != nil {
		m.Flags |= message.Receipt
	}
	return r
}

// Requested reports whether ctx asks for receipts.
func Requested(ctx context.Context) bool { return ctx.Value(receiptsKey{}) != nil }

// Collect adds the leaf that the reply a names to r. Both r and a may be nil.
func Collect(r *Receipts, company message.CompanyID, a *message.Message) {
	if r == nil || a == nil || a.Status != message.Done {
		return
	}
	if leaf, ok := a.Leaf(); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.leaves = append(r.leaves, LeafID{Company: company, Generation: message.GenerationOf(a.Index), Number: leaf})
	}
}

// Adopt adds the changes that a node has made on the caller's behalf to the Receipts of ctx. leaves has the format of
// LeafID.String.
func Adopt(ctx context.Context, leaves []string) {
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

// Receipt proves a change to anybody who has the cluster's public keys ([ProofClient.Keys]).
type Receipt struct {
	ID   LeafID           `json:"id"`
	Says string           `json:"says"`      // a readable description of the change
	By   []message.NodeID `json:"signed_by"` // the owners that have signed it
	File []byte           `json:"file"`      // in the format c2sp.org/tlog-proof: `dmalloc verify` checks it
}

// Receipt returns the proof of a change that was made with [WithReceipts]. It may be called at any time, and repeatedly.
//
// Missing means that there is no such change. Unavailable means that too few of the company's owners answer: the change
// remains in effect, and its receipt can be fetched later.
func (pc ProofClient) Receipt(ctx context.Context, of LeafID) (Receipt, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Receipt{}, err
	}

	pc.caller.Refresh(ctx)
	d := pc.caller.Directory()
	c := d.Company(of.Company)
	if c == nil || of.Company == 0 {
		return Receipt{}, message.Errorf(message.Missing, "receipt %s does not exist: the heap has companies 1 to %d", of, len(d.Companies)-1)
	}
	keys, err := clusterKeys(d)
	if err != nil {
		return Receipt{}, err
	}

	// Have the owners sign the smallest tree that includes the leaf. A failure is retried until ctx ends, or until the leaf is
	// known not to exist. The owners' Missing does not show that, because they may only be behind.
	m := message.New(message.SIGN)
	m.Company = of.Company
	message.Set(m, message.TreeRequest{Generation: of.Generation, Size: of.Number + 1})
	var signed []byte
	for delay := signBackoff.First; ; delay = signBackoff.Next(delay) {
		var all []signature
		all, err = pc.collectSignatures(ctx, voters(c), m, keys, keys.Needs(c.ID))
		if err == nil {
			signed, err = combineSignatures(all)
			break
		}
		if !wait.Sleep(ctx, delay) {
			break
		}
		if delay == signBackoff.Max { // the quick retries have failed, so the owners may have changed
			current := rpc.CurrentDirectory(ctx, pc.caller).Company(c.ID)
			if !slices.Equal(voters(current), voters(c)) {
				return pc.Receipt(ctx, of) // start again, because former owners will never sign
			}
			if message.CodeOf(err) == message.Missing && pc.neverIssued(ctx, current, keys, of) {
				return Receipt{}, message.Errorf(message.Missing,
					"receipt %s does not exist: company %s has not issued it; check the ID", of, c.ID)
			}
		}
	}
	if err != nil {
		return Receipt{}, err
	}

	// Fetch the leaf and its inclusion proof in that tree, and verify the whole receipt as its reader will.
	text, path, err := pc.Leaf(ctx, of.Company, of.Generation, int64(of.Number+1), int64(of.Number))
	if err != nil {
		return Receipt{}, err
	}
	p := &translog.Proof{Leaf: text, Index: int64(of.Number), Path: path, Signed: signed}
	shown, err := p.Check(keys)
	if err != nil {
		return Receipt{}, err
	}
	return Receipt{ID: of, Says: shown.String(), By: shown.Nodes, File: p.Text()}, nil
}

// neverIssued reports whether a leaf is certainly beyond the end of its company's tree. It is false for an earlier generation,
// whose leaves the owners may still be copying from other nodes.
func (pc ProofClient) neverIssued(ctx context.Context, c *message.Company, keys *translog.Keys, of LeafID) bool {
	if of.Generation < c.Generation {
		return false
	}
	ctx, cancel := rpc.WithTimeout(ctx, pc.caller, rpc.StatusWait)
	defer cancel()

	// An empty LOOK is a linearizable read, so its index is at least that of every change that has been acknowledged.
	applied, err := rpc.Ask(ctx, pc.caller, c.ID, message.New(message.LOOK))
	if err != nil {
		return false
	}

	// Each owner catches up with that index, and then signs its current tree.
	m := message.New(message.SIGN)
	m.Company = c.ID
	m.Index = applied.Index
	trees, err := pc.collectSignatures(ctx, voters(c), m, keys, keys.Needs(c.ID))
	if err != nil {
		return message.CodeOf(err) == message.Missing // the tree is empty
	}
	return !slices.ContainsFunc(trees, func(tree signature) bool {
		generation := tree.Origin.Generation
		return generation > of.Generation || (generation == of.Generation && uint64(tree.Size) > of.Number)
	})
}

// WithoutReceipts returns a context whose changes get no receipts, even if those of ctx do.
func WithoutReceipts(ctx context.Context) context.Context {
	return context.WithValue(ctx, receiptsKey{}, nil)
}
