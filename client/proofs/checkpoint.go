package proofs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/chain"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// ProofClient holds the receipt methods of client.Heap.
type ProofClient struct{ b rpc.Caller }

// New returns a ProofClient that sends through c.
func New(c rpc.Caller) ProofClient { return ProofClient{c} }

const (
	signWait  = 2 * time.Second        // for an owner to apply what it is to sign, and to sign it
	signGrace = 100 * time.Millisecond // for more signatures than a majority
	signPause = 50 * time.Millisecond  // before the owners are asked again
	proveWait = 2 * time.Second        // for an owner to read hashes from its disk
)

// Keys returns the public keys with which the nodes sign receipts, as a file for `dmalloc verify --keys`. Nodes that have left are in it,
// for what they have signed.
func (pc ProofClient) Keys(ctx context.Context) ([]byte, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	pc.b.Refresh(ctx)
	k, err := keysOf(pc.b.Directory())
	if err != nil {
		return nil, err
	}
	return k.Text(), ctx.Err()
}

func keysOf(d *message.Directory) (*chain.Keys, error) {
	k := &chain.Keys{Cluster: d.Settings.Cluster, Majority: d.Settings.Replicas/2 + 1, Of: map[message.CompanyID]int{}}
	for i := range d.Nodes {
		if s := d.Nodes[i].Signs; s != "" {
			k.Public = append(k.Public, s)
		}
	}
	if len(k.Public) == 0 {
		return nil, message.Errorf(message.Unsupported, "the nodes of this cluster have no keys for receipts yet; `upgrade` in the shell lets them have some, from their next start on")
	}
	for i := range d.Companies {
		if n := len(voters(&d.Companies[i]))/2 + 1; n != k.Majority {
			k.Of[d.Companies[i].ID] = n
		}
	}
	return k, nil
}

// voters are the nodes of a company's owners that vote.
func voters(c *message.Company) (nodes []message.NodeID) {
	for _, o := range c.Owners {
		if !o.Joining {
			nodes = append(nodes, o.Node)
		}
	}
	return nodes
}

// Checkpoint returns the newest tree of a company's receipts, signed by a majority of its owners at least. The text has the format
// c2sp.org/tlog-checkpoint.
//
// Missing: the company has no receipts. Unsupported: the nodes have no keys.
func (pc ProofClient) Checkpoint(ctx context.Context, c message.CompanyID) ([]byte, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	signed, _, err := pc.checkpoint(ctx, c, 0)
	return signed, err
}

// checkpoint is Checkpoint of a tree that has what entry index of the company's log has added.
func (pc ProofClient) checkpoint(ctx context.Context, id message.CompanyID, index uint64) ([]byte, *chain.Signed, error) {
	for {
		pc.b.Refresh(ctx)
		d := pc.b.Directory()
		c := d.Company(id)
		if c == nil {
			return nil, nil, message.Errorf(message.InvalidArgument, "there is no company %s; `companies` lists them", id)
		}
		if id == 0 {
			return nil, nil, message.Errorf(message.Missing, "the directory has no receipts; companies 1 to %d have those of the heap", len(d.Companies)-1)
		}
		keys, err := keysOf(d)
		if err != nil {
			return nil, nil, err
		}
		signed, s, err := pc.gather(ctx, c, keys, index)
		if err == nil || message.CodeOf(err) != message.Unavailable || !wait.Sleep(ctx, signPause) {
			return signed, s, err
		}
	}
}

// gather has the owners sign: first the tree as each of them has it, then the newest one those that were behind.
func (pc ProofClient) gather(ctx context.Context, c *message.Company, keys *chain.Keys, index uint64) ([]byte, *chain.Signed, error) {
	need := keys.Needs(c.ID)
	m := message.New(message.SIGN)
	m.Company, m.Index = c.ID, index
	all, err := pc.sign(ctx, voters(c), m, keys, need)
	if err != nil {
		return nil, nil, err
	}
	newest := slices.MaxFunc(all, func(a, b signature) int {
		return cmp.Or(cmp.Compare(a.Origin.Generation, b.Origin.Generation), cmp.Compare(a.Size, b.Size))
	})
	all = slices.DeleteFunc(all, func(s signature) bool { return s.Checkpoint != newest.Checkpoint })
	behind := slices.DeleteFunc(voters(c), func(n message.NodeID) bool {
		return slices.ContainsFunc(all, func(s signature) bool { return s.node == n })
	})
	if len(behind) > 0 {
		m = message.New(message.SIGN)
		m.Company, m.Token, m.Size, m.Index = c.ID, newest.Origin.Generation, uint64(newest.Size), newest.index
		more, err := pc.sign(ctx, behind, m, keys, need-len(all))
		if err != nil {
			return nil, nil, err
		}
		all = append(all, more...)
	}
	texts := make([][]byte, len(all))
	for i, s := range all {
		texts[i] = s.text
	}
	signed, err := chain.Gather(texts...)
	if err != nil {
		return nil, nil, err
	}
	s, err := keys.Check(signed)
	return signed, s, err
}

// signature is what an owner has signed, after it had applied an entry.
type signature struct {
	chain.Checkpoint
	node  message.NodeID
	text  []byte
	index uint64
}

// sign asks owners at once, and waits until so many have signed, and a little for the others. Signatures that are wrong do not count.
func (pc ProofClient) sign(ctx context.Context, owners []message.NodeID, m *message.Message, keys *chain.Keys, need int) (all []signature, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		signature
		err error
	}
	one := *keys
	one.Majority, one.Of = 1, nil
	answers := make(chan answer, len(owners)) // has room for those that nobody waits for
	for _, n := range owners {
		go func() {
			ask := *m
			a, err := pc.b.Call(ctx, n, &ask, signWait)
			if err == nil {
				err = a.Err()
			}
			if err != nil {
				answers <- answer{err: err}
				return
			}
			s, err := one.Check(a.Data)
			if err != nil {
				answers <- answer{err: message.Errorf(message.Unavailable, "node %s: %v", n, err)}
				return
			}
			answers <- answer{signature: signature{s.Checkpoint, n, a.Data, a.Index}}
		}()
	}
	var late <-chan time.Time
	var missing int
	for range owners {
		if len(all) >= need && late == nil {
			late = time.After(signGrace)
		}
		select {
		case a := <-answers:
			if a.err == nil {
				all = append(all, a.signature)
			} else if err = a.err; message.CodeOf(err) == message.Missing {
				missing++
			}
		case <-late:
			return all, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	switch {
	case len(all) >= need:
		return all, nil
	case missing >= need:
		return nil, message.Errorf(message.Missing, "company %s has no receipts; ask for some with a change: `set receipts on` in the shell", m.Company)
	}
	return nil, message.Errorf(message.Unavailable, "%d of %d owners of company %s have signed, and a majority has to; `companies` shows which nodes are missing (%v)", len(all), len(owners), m.Company, err)
}

// Leaf returns the text of a leaf among the first size ones of a company's tree of receipts, and the proof that it is there.
func (pc ProofClient) Leaf(ctx context.Context, c message.CompanyID, generation uint64, size, index int64) ([]byte, tlog.RecordProof, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, nil, err
	}
	m := message.New(message.PROVE)
	m.Company, m.Token, m.Size, m.Value = c, generation, uint64(size), uint64(index)
	path, text, err := pc.prove(ctx, m)
	return text, path, err
}

// Continues returns the proof that the first size leaves of a company's tree of receipts begin with the first old ones.
func (pc ProofClient) Continues(ctx context.Context, c message.CompanyID, generation uint64, size, old int64) (tlog.TreeProof, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	m := message.New(message.PROVE)
	m.Company, m.Token, m.Size, m.Length = c, generation, uint64(size), uint64(old)
	path, _, err := pc.prove(ctx, m)
	return path, err
}

// prove asks one owner after the other: one that came later may lack what is old.
func (pc ProofClient) prove(ctx context.Context, m *message.Message) (path []tlog.Hash, text []byte, err error) {
	for {
		pc.b.Refresh(ctx)
		c := pc.b.Directory().Company(m.Company)
		if c == nil {
			return nil, nil, message.Errorf(message.InvalidArgument, "there is no company %s; `companies` lists them", m.Company)
		}
		missing := 0
		for _, n := range voters(c) {
			ask := *m
			var a *message.Message
			if a, err = pc.b.Call(ctx, n, &ask, proveWait); err == nil {
				err = a.Err()
			}
			if err == nil {
				return proofIn(a)
			}
			if message.CodeOf(err) == message.Missing {
				missing++
			}
		}
		if missing == len(voters(c)) || !wait.Sleep(ctx, signPause) {
			return nil, nil, err
		}
	}
}

// proofIn are the hashes in an answer to PROVE, and the leaf behind them.
func proofIn(a *message.Message) (path []tlog.Hash, text []byte, err error) {
	if a.Size > uint64(len(a.Data)) || a.Size%tlog.HashSize != 0 {
		return nil, nil, message.Errorf(message.Corrupt, "a proof of company %s has %d bytes of hashes, and %d in all", a.Company, a.Size, len(a.Data))
	}
	for h := range slices.Chunk(a.Data[:a.Size], tlog.HashSize) {
		path = append(path, tlog.Hash(h))
	}
	return path, a.Data[a.Size:], nil
}
