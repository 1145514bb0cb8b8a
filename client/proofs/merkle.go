package proofs

import (
	"context"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Leaf returns the text of a leaf and its inclusion proof in the tree of a company's first size receipts.
func (pc ProofClient) Leaf(
	ctx context.Context,
	c message.CompanyID,
	generation uint64,
	size, index int64,
) ([]byte, tlog.RecordProof, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, nil, err
	}
	m := message.New(message.PROVE)
	m.Company = c
	message.Set(m, message.TreeRequest{Generation: generation, Size: uint64(size), Leaf: uint64(index)})
	path, text, err := pc.fetchProof(ctx, m)
	return text, path, err
}

// Continues returns the consistency proof that the tree of a company's first size receipts extends the tree of its first old
// receipts.
func (pc ProofClient) Continues(
	ctx context.Context,
	c message.CompanyID,
	generation uint64,
	size, old int64,
) (tlog.TreeProof, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	m := message.New(message.PROVE)
	m.Company = c
	message.Set(m, message.TreeRequest{Generation: generation, Size: uint64(size), OldSize: uint64(old)})
	path, _, err := pc.fetchProof(ctx, m)
	return path, err
}

// fetchProof sends a PROVE, and returns the proof's hashes and the text of the leaf, if one was asked for. It tries each owner in
// turn, because one that joined later may lack the old leaves. It repeats that until ctx ends, unless no owner has the leaves.
func (pc ProofClient) fetchProof(ctx context.Context, m *message.Message) (path []tlog.Hash, text []byte, err error) {
	for {
		pc.rpc.Refresh(ctx)
		c := pc.rpc.Directory().Company(m.Company)
		if c == nil {
			return nil, nil, message.Errorf(message.InvalidArgument, "company %s does not exist; run `companies` to list the companies", m.Company)
		}

		missing := 0 // the owners that do not have the leaves
		for _, n := range voters(c) {
			request := *m
			var a *message.Message
			a, err = pc.rpc.Call(ctx, n, &request, proveTimeout)
			if err == nil {
				err = a.Err()
			}
			if err == nil {
				return decodeProof(a)
			}
			if message.CodeOf(err) == message.Missing {
				missing++
			}
		}
		if missing == len(voters(c)) || !wait.Sleep(ctx, retryInterval) {
			return nil, nil, err
		}
	}
}

// decodeProof splits a reply to PROVE into the proof's hashes, which are the first a.Size bytes of its data, and the leaf that
// follows them.
func decodeProof(a *message.Message) (path []tlog.Hash, text []byte, err error) {
	if a.Size > uint64(len(a.Data)) || a.Size%tlog.HashSize != 0 {
		return nil, nil, message.Errorf(message.Corrupt,
			"malformed proof from company %s: it declares %d bytes of hashes, and its total size is %d", a.Company, a.Size, len(a.Data))
	}
	for h := range slices.Chunk(a.Data[:a.Size], tlog.HashSize) {
		path = append(path, tlog.Hash(h))
	}
	return path, a.Data[a.Size:], nil
}
