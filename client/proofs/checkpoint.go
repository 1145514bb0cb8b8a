package proofs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Each company keeps its receipts in an append-only Merkle tree. A tree head is the size and the root hash of that tree, and a
// checkpoint is a tree head that the company's owners have signed. This file collects those signatures.

// ProofClient holds the receipt methods of client.Heap.
type ProofClient struct{ rpc *rpc.Client }

// New returns a ProofClient that sends through c.
func New(c *rpc.Client) ProofClient { return ProofClient{c} }

const (
	signTimeout   = 2 * time.Second        // for an owner to catch up and sign
	signGrace     = 100 * time.Millisecond // for further signatures after a majority
	retryInterval = 50 * time.Millisecond  // before the owners are asked again
	proveTimeout  = 2 * time.Second        // for an owner to read hashes from its disk
)

// Keys returns the public keys with which the nodes sign receipts, as a file for `dmalloc verify --keys`. It includes nodes
// that have left, so that their signatures can still be verified.
func (pc ProofClient) Keys(ctx context.Context) ([]byte, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	k, err := clusterKeys(pc.rpc.CurrentDirectory(ctx))
	if err != nil {
		return nil, err
	}
	return k.Text(), ctx.Err()
}

// clusterKeys returns the nodes' public keys, and the number of signatures that each company's checkpoints need.
func clusterKeys(d *message.Directory) (*translog.Keys, error) {
	replicas := cmp.Or(d.Replicas, d.Settings.Replicas)
	k := &translog.Keys{Cluster: d.Settings.Cluster, Majority: replicas/2 + 1, Of: map[message.CompanyID]int{}}
	for i := range d.Nodes {
		if s := d.Nodes[i].Signs; s != "" { // the node's public key
			k.Public = append(k.Public, s)
		}
	}
	if len(k.Public) == 0 {
		return nil, message.Errorf(message.Unsupported, "the nodes of this cluster have no receipt signing keys yet; restart them one at a time, because each node creates its key when it starts")
	}

	// List the companies whose majority differs from the usual one.
	for i := range d.Companies {
		c := &d.Companies[i]
		majority := len(voters(c))/2 + 1
		if majority != k.Majority {
			k.Of[c.ID] = majority
		}
	}
	return k, nil
}

// voters returns the nodes of a company's voting owners.
func voters(c *message.Company) (nodes []message.NodeID) {
	for _, o := range c.Owners {
		if !o.Joining {
			nodes = append(nodes, o.Node)
		}
	}
	return nodes
}

// Checkpoint returns the newest tree head of a company's receipts, signed by at least a majority of its owners, in the
// format c2sp.org/tlog-checkpoint.
//
// Missing means that the company has no receipts, and Unsupported that the nodes have no keys.
func (pc ProofClient) Checkpoint(ctx context.Context, c message.CompanyID) ([]byte, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	signed, _, err := pc.checkpoint(ctx, c, 0) // no particular log entry has to be covered
	return signed, err
}

// checkpoint returns a signed tree head that covers the company's log up to entry index, both as text and parsed. It retries
// while too few owners answer.
func (pc ProofClient) checkpoint(
	ctx context.Context,
	id message.CompanyID,
	index uint64,
) ([]byte, *translog.Signed, error) {
	for {
		pc.rpc.Refresh(ctx)
		d := pc.rpc.Directory()
		c := d.Company(id)
		if c == nil {
			return nil, nil, message.Errorf(message.InvalidArgument, "company %s does not exist; run `companies` to list the companies", id)
		}
		if id == 0 {
			return nil, nil, message.Errorf(message.Missing, "the directory does not issue receipts; only companies 1 to %d do", len(d.Companies)-1)
		}
		keys, err := clusterKeys(d)
		if err != nil {
			return nil, nil, err
		}

		signed, s, err := pc.cosignCheckpoint(ctx, c, keys, index)
		if message.CodeOf(err) != message.Unavailable || !wait.Sleep(ctx, retryInterval) {
			return signed, s, err
		}
	}
}

// cosignCheckpoint gets a majority of the owners to sign the same tree, which covers the company's log up to entry index. The
// owners apply the log at different speeds, so that takes two rounds. Each owner first signs the tree that it has. The others are
// then asked to sign the newest of these trees. The results are those of checkpoint.
func (pc ProofClient) cosignCheckpoint(
	ctx context.Context,
	c *message.Company,
	keys *translog.Keys,
	index uint64,
) ([]byte, *translog.Signed, error) {
	need := keys.Needs(c.ID)
	m := message.New(message.SIGN)
	m.Company = c.ID
	m.Index = index
	all, err := pc.collectSignatures(ctx, voters(c), m, keys, need)
	if err != nil {
		return nil, nil, err
	}

	// Keep the signatures of the newest tree, and find the owners that have not signed that one.
	newest := slices.MaxFunc(all, func(a, b signature) int {
		return cmp.Or(cmp.Compare(a.Origin.Generation, b.Origin.Generation), cmp.Compare(a.Size, b.Size))
	})
	all = slices.DeleteFunc(all, func(s signature) bool { return s.Checkpoint != newest.Checkpoint })
	lagging := slices.DeleteFunc(voters(c), func(n message.NodeID) bool {
		return slices.ContainsFunc(all, func(s signature) bool { return s.node == n })
	})

	if len(lagging) > 0 {
		m = message.New(message.SIGN)
		m.Company = c.ID
		m.Index = newest.index
		// Index makes an owner catch up first. The TreeRequest names the tree to sign, because the owner may have a larger one by
		// then. The second round is sent even if a majority has already signed, and then waits only briefly (signGrace).
		message.Set(m, message.TreeRequest{Generation: newest.Origin.Generation, Size: uint64(newest.Size)})
		more, err := pc.collectSignatures(ctx, lagging, m, keys, need-len(all))
		if err != nil {
			return nil, nil, err
		}
		all = append(all, more...)
	}

	signed, err := combineSignatures(all)
	if err != nil {
		return nil, nil, err
	}
	s, err := keys.Check(signed)
	return signed, s, err
}

// signature is one owner's reply to SIGN.
type signature struct {
	translog.Checkpoint                // the tree that it has signed
	node                message.NodeID // the owner
	text                []byte         // the checkpoint as text, with this one signature
	index               uint64         // the last log entry that the owner had applied
}

// combineSignatures joins signatures of the same checkpoint into one signed note.
func combineSignatures(all []signature) ([]byte, error) {
	texts := make([][]byte, len(all))
	for i, s := range all {
		texts[i] = s.text
	}
	return translog.Gather(texts...)
}

// collectSignatures asks the owners in parallel. It waits for need valid signatures, and then briefly for the remaining ones.
func (pc ProofClient) collectSignatures(
	ctx context.Context,
	owners []message.NodeID,
	m *message.Message,
	keys *translog.Keys,
	need int,
) (all []signature, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type answer struct {
		signature
		err error
	}

	// Each reply has only its own signature, so it is checked against a majority of one.
	single := *keys
	single.Majority = 1
	single.Of = nil                           // the companies that need another number of signatures
	answers := make(chan answer, len(owners)) // buffered, so that late replies do not block
	for _, n := range owners {
		go func() {
			request := *m
			a, err := pc.rpc.Call(ctx, n, &request, signTimeout)
			if err == nil {
				err = a.Err()
			}
			if err != nil {
				answers <- answer{err: err}
				return
			}
			s, err := single.Check(a.Data)
			if err != nil {
				answers <- answer{err: message.Errorf(message.Unavailable, "node %s: %v", n, err)}
				return
			}
			answers <- answer{signature: signature{Checkpoint: s.Checkpoint, node: n, text: a.Data, index: a.Index}}
		}()
	}

	var grace <-chan time.Time // nil until there are enough signatures
	var missing int            // the owners that have no receipts
	for range owners {
		if len(all) >= need && grace == nil {
			grace = time.After(signGrace)
		}
		select {
		case a := <-answers:
			if a.err == nil {
				all = append(all, a.signature)
				continue
			}
			err = a.err
			if message.CodeOf(err) == message.Missing {
				missing++
			}
		case <-grace:
			return all, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	switch {
	case len(all) >= need:
		return all, nil
	case missing >= need:
		return nil, message.Errorf(message.Missing, "company %s has no receipts yet; run `set receipts on`, then make a change", m.Company)
	}
	return nil, message.Errorf(message.Unavailable, "only %d of the %d owners of company %s signed, but a majority is required; run `companies` to see which nodes are unreachable (%v)", len(all), len(owners), m.Company, err)
}
