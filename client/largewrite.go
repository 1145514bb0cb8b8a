package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// writeAtomically writes up to message.MaxAtomic bytes that one WRITE cannot carry, as a transaction.
func (h *Heap) writeAtomically(ctx context.Context, p []byte, a message.Addr) (Written, error) {
	ctx = multistep.Begin(ctx) // a restore after the lookup must fail the write

	// One idempotency key may cover several writes. Their sequence numbers tell them apart, and are the same in every repetition.
	seq, _ := h.seqs.Begin()
	h.seqs.End(seq)
	id := idempotency.NewID()
	if h.key != nil {
		sum := sha256.Sum256(binary.LittleEndian.AppendUint64(append([]byte("write "), h.key.ID[:]...), seq))
		id = message.ClientID(sum[:len(id)])
	}

	l, err := h.pinLayout(ctx, fmt.Sprint("layout ", seq), a, uint64(len(p)))
	if err != nil {
		return Written{}, err
	}
	parts := map[message.CompanyID][]byte{}
	for x := range l.pieces() {
		item := message.Item{Kind: message.SetBytes, Address: x.Backing, Of: x.Txn, Data: x.in(p, a)}
		parts[x.Company] = message.AppendItem(parts[x.Company], &item)
	}

	// Each attempt sends the parts itself, and leaves nothing for commitOnce to send. Tx.commit would use the cached block lists,
	// and refuse a full 4 MiB because of the items' headers.
	tx, err := h.commitOnce(ctx, id, h.attempt, func(attempt *Tx) error {
		attempt.h.steps.inOrder = h.key == nil // like a WRITE, a delayed copy must not overtake this client's later requests
		sender := &Tx{h: attempt.h, ctx: ctx}
		sender.add(message.Item{Kind: message.SetBytes}, a) // for the check that a is still in the caller's allocation
		const changes = true
		return sender.commitParts(parts, changes)
	})
	if errors.As(err, new(blockedError)) {
		return Written{}, kv.StillBlocked(err)
	}
	if err != nil {
		return Written{}, explainStaleLayout(err, a, "nothing was changed")
	}

	var w Written
	for _, index := range tx.h.steps.logged {
		w.Index = max(w.Index, index)
	}
	return w, nil
}

// pinLayout is layoutOf for a write. Under an idempotency key, every repetition gets the first result, so that it reaches the
// companies that have the stored replies even if the allocation has been freed since.
func (h *Heap) pinLayout(ctx context.Context, label string, a message.Addr, n uint64) (layout, error) {
	if h.key == nil {
		return h.layoutOf(ctx, "write", a, n)
	}
	return idempotency.PinLookup(ctx, caller{h}, label, func() (layout, *message.Company, error) {
		d, err := h.readDirectory(ctx)
		if err != nil {
			return nil, nil, err
		}
		l, err := h.unkeyed().layoutOf(ctx, "write", a, n)
		return l, rpc.CompanyIn(d, a), err
	})
}
