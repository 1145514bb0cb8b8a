package proofs

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// signBackoff separates the attempts to collect signatures. Right after a change, followers may not know yet that it is
// committed, so the first retries come quickly.
var signBackoff = backoff.Exponential{First: time.Millisecond, Max: retryInterval}

type (
	// Receipts collects the IDs of the provable changes that were made with one context.
	Receipts = rpc.Receipts
	// LeafID identifies a provable change as a leaf of a company's Merkle tree.
	LeafID = rpc.LeafID
)

// Receipt proves a change to anybody who has the cluster's public keys ([ProofClient.Keys]).
type Receipt struct {
	ID   LeafID           `json:"id"`
	Says string           `json:"says"`      // a readable description of the change
	By   []message.NodeID `json:"signed_by"` // the owners that have signed it
	File []byte           `json:"file"`      // in the format c2sp.org/tlog-proof: `dmalloc verify` checks it
}

// Receipt returns the proof of a change that was made with client.WithReceipts. It may be called at any time, and repeatedly.
//
// Missing means that there is no such change. Unavailable means that too few of the company's owners answer: the change
// remains in effect, and its receipt can be fetched later.
func (pc ProofClient) Receipt(ctx context.Context, of LeafID) (Receipt, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Receipt{}, err
	}

	pc.rpc.Refresh(ctx)
	d := pc.rpc.Directory()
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
			current := pc.rpc.CurrentDirectory(ctx).Company(c.ID)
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
	ctx, cancel := pc.rpc.WithTimeout(ctx, rpc.StatusWait)
	defer cancel()

	// An empty LOOK is a linearizable read, so its index is at least that of every change that has been acknowledged.
	applied, err := pc.rpc.Ask(ctx, c.ID, message.New(message.LOOK))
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
