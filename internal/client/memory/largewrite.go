package memory

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// writeAtomically writes up to message.MaxAtomic bytes that one WRITE cannot carry, as a transaction.
func (mc *Client) writeAtomically(ctx context.Context, p []byte, a message.Addr) (Written, error) {
	ctx = multistep.Begin(ctx) // a restore after the lookup must fail the write

	// One idempotency key may cover several writes. Their sequence numbers tell them apart, and are the same in every repetition.
	seq := mc.NewTxn().Seq
	once := commit.Once{Client: mc.Client, ID: rpc.NewID(), Repetition: mc.Repetition(), Progress: mc.progress}
	if key := mc.Key(); key != nil {
		sum := sha256.Sum256(binary.LittleEndian.AppendUint64(append([]byte("write "), key.ID[:]...), seq))
		once.ID = message.ClientID(sum[:len(once.ID)])
	}

	// A repetition must reach the companies that have the stored replies, even if the allocation has been freed since.
	l, err := pinAt(ctx, mc, fmt.Sprint("layout ", seq), a, func() (layout, error) {
		return mc.Unkeyed().layoutOf(ctx, "write", a, uint64(len(p)))
	})
	if err != nil {
		return Written{}, err
	}
	parts := map[message.CompanyID][]byte{}
	for x := range l.pieces() {
		item := message.Item{Kind: message.SetBytes, Address: x.Backing, Of: x.Txn, Data: x.in(p, a)}
		parts[x.Company] = message.AppendItem(parts[x.Company], &item)
	}

	// The home company checks that a is still in the caller's allocation.
	nameChecks := func(c message.CompanyID) []message.NameCheck {
		var checks rpc.CheckSet
		checks.AddFor(c, rpc.ReferenceAt(ctx, a))
		return checks.List
	}

	var last *commit.Steps
	err = once.Run(ctx, func(steps *commit.Steps) error {
		last = steps
		steps.InOrder = mc.Key() == nil // like a WRITE, a delayed copy must not overtake this client's later requests
		return commit.Transaction{Client: steps.Client, Steps: steps, Parts: parts, Logged: true, NameChecks: nameChecks}.Commit(ctx)
	})
	if commit.IsBlocked(err) {
		return Written{}, commit.StillBlocked(err)
	}
	if err != nil {
		return Written{}, explainStaleLayout(err, a, "nothing was changed")
	}

	var w Written
	for _, index := range last.Indexes() {
		w.Index = max(w.Index, index)
	}
	return w, nil
}
