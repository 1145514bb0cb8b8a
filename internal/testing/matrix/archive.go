package matrix

import (
	"context"
	"crypto/rand"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/client"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// archive is data that is written before the workloads start, and never changes. It shows losses that the workloads would hide,
// because they overwrite their own data all the time. It also makes transfers between nodes take a while.
type archive struct {
	address  message.Addr
	handle   message.Handle // zero in a format without handles
	data     []byte
	receipts []client.LeafID   // of writes to the archive; cleared when a recovery or a new cluster may have lost them
	witness  *translog.Witness // remembers the log of receipts, to check that it only grows
}

// storeArchive allocates the archive, and fills it with random bytes.
func (r *run) storeArchive() {
	a := &r.archive
	a.data = make([]byte, r.world.archive)
	_, _ = rand.Read(a.data) // it cannot fail
	r.await("store the archive", func(ctx context.Context) error {
		x, err := r.admin.Malloc(ctx, uint64(len(a.data)))
		a.address = x.Address
		a.handle = x.Handle
		if err == nil {
			_, err = r.admin.WriteAt(ctx, a.data, a.address)
		}
		return err
	})
}

// collectReceipt writes the archive's first byte again, with a receipt. A receipt proves that a change is a leaf of its company's
// log of receipts, which is a Merkle tree.
func (r *run) collectReceipt() {
	a := &r.archive
	if a.receipts == nil { // the log of receipts may have been replaced, so start with a new witness
		a.witness = nil
	}
	r.await("write with a receipt", func(ctx context.Context) error {
		ctx, got := client.WithReceipts(ctx)
		_, err := r.admin.WriteAt(ctx, a.data[:1], a.address)
		a.receipts = append(a.receipts, got.Leaves()...)
		return err
	})
	r.await("show the receipts to a witness", r.askWitness)
}

// checkArchive checks that the archive is intact, that its handle still reaches it, and that all its receipts can be verified.
func (r *run) checkArchive() {
	a := &r.archive
	r.expectBytes(a.address, a.data)
	if a.handle != (message.Handle{}) {
		r.await("read the archive by its handle", func(ctx context.Context) error {
			ctx, err := client.WithHandles(ctx, a.handle)
			if err != nil {
				return err
			}
			return r.admin.ReadAt(ctx, make([]byte, 1), a.address)
		})
	}
	for _, id := range a.receipts {
		r.await("verify receipt "+id.String(), func(ctx context.Context) error { return r.verifyReceipt(ctx, id) })
	}
}

// verifyReceipt records a finding unless a receipt proves a write to the archive. It returns an error if something cannot be
// fetched.
func (r *run) verifyReceipt(ctx context.Context, id client.LeafID) error {
	receipt, err := r.admin.Receipt(ctx, id)
	if err != nil {
		return err
	}
	proof, err := translog.ParseProof(receipt.File)
	if err != nil {
		return err
	}
	keys, err := r.keys(ctx)
	if err != nil {
		return err
	}

	x, err := proof.Check(keys)
	if err != nil || x.Leaf == nil || x.Leaf.Address != r.archive.address {
		r.fail(history.Defect, "receipt %s does not prove the write at %s (error %v):\n%s",
			id, r.archive.address, err, receipt.File)
	}

	// Every owner must be able to give the proof, because any of them may be the last to survive.
	for _, owner := range r.directory().Company(id.Company).OwnerNodes() {
		m := message.New(message.PROVE)
		m.Company = id.Company
		// Ask for the proof of the leaf in the smallest tree that contains it.
		message.Set(m, message.TreeRequest{Generation: id.Generation, Size: id.Number + 1, Leaf: id.Number})
		if _, err := r.admin.Ask(ctx, owner, m); err != nil {
			return err
		}
	}
	return nil
}

// keys fetches the public keys with which the nodes sign receipts.
func (r *run) keys(ctx context.Context) (*translog.Keys, error) {
	file, err := r.admin.Keys(ctx)
	if err != nil {
		return nil, err
	}
	return translog.ParseKeys(file)
}

// askWitness fails unless the log of receipts extends what it was the last time.
func (r *run) askWitness(ctx context.Context) error {
	a := &r.archive
	keys, err := r.keys(ctx)
	if err != nil {
		return err
	}
	if a.witness == nil {
		a.witness, err = translog.NewWitness("matrix", a.data[:32], keys) // any 32 random bytes will do for the witness's key
		if err != nil {
			return err
		}
	}

	a.witness.Keys = keys // nodes may have joined since the last time
	company, _ := a.address.Company()
	// Look fetches the log's latest state, and fails unless that extends the one that the witness remembers.
	_, err = a.witness.Look(company, receiptLog{ctx, r.admin}, time.Now())
	return err
}

// receiptLog is the translog.Source through which the witness reads a company's log of receipts.
type receiptLog struct {
	ctx  context.Context
	conn *client.Conn
}

func (l receiptLog) Checkpoint(c message.CompanyID) ([]byte, error) {
	return l.conn.Checkpoint(l.ctx, c)
}

func (l receiptLog) Leaf(of translog.Origin, size, index int64) ([]byte, tlog.RecordProof, error) {
	return l.conn.Leaf(l.ctx, of.Company, of.Generation, size, index)
}

func (l receiptLog) Continues(of translog.Origin, size, old int64) (tlog.TreeProof, error) {
	return l.conn.Continues(l.ctx, of.Company, of.Generation, size, old)
}
