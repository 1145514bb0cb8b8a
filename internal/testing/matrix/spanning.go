package matrix

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

const spanningName = "spanning"

// canSpan reports whether the cluster has at least three companies besides the directory.
func canSpan(d *message.Directory) bool { return len(d.Companies) > 3 }

// spanCompanies allocates, uses and frees a block that is too large for any one company. No workload can do that, because the
// other workloads need space too.
//
// Its commands run through r.sweep, which crashes the command's client at a later point in each attempt, until one gets through.
func spanCompanies(r *run) {
	endFill := r.load.MayFill()
	defer endFill()
	allowSnapshots := r.withoutSnapshots()
	defer allowSnapshots()

	before := r.companies()
	var size uint64
	for _, c := range before {
		size = max(size, c.Room+4<<20) // Room is the largest allocation that fits into the company
	}
	r.sweep("allocate in a transaction, and abort it", func(ctx context.Context, c *client.Conn) error {
		return unlessMissing(c.Atomically(ctx, func(tx *client.Tx) error {
			_, err := tx.Malloc(1 << 10)
			return cmp.Or[error](err, message.Errorf(message.Missing, "a reason to abort"))
		}))
	})

	// Allocate and free the block twice. Only the first time includes a restore.
	for i := range 2 {
		var a message.Allocation
		size += 1 << 20 // another size each time, so that the block list that the operator's client has cached is out of date
		r.sweep("allocate "+message.FormatSize(size), func(ctx context.Context, c *client.Conn) (err error) {
			a, _, err = c.MakeBlock(ctx, size, client.MallocOptions{Name: spanningName})
			return err
		})
		border := a.Blocks[len(a.Blocks)-1].Address // where the last company's part begins
		restores := i == 0
		r.useBorder(border-message.PageSize-3, restores) // an unaligned range that begins before the border
		if !restores {
			r.contendAtBorder(a, border)
		}
		r.freeSpanning()
		r.await("wait for the freed memory", func(context.Context) error {
			for j, c := range r.companies()[:len(before)] {
				if c.Used > before[j].Used+3<<20 { // the workloads may have allocated some memory meanwhile
					return fmt.Errorf("company %s uses %d bytes, and used %d before", c.ID, c.Used, before[j].Used)
				}
			}
			return nil
		})
	}
}

// useBorder writes and reads a range that has bytes in two companies, perhaps with a restore in between.
func (r *run) useBorder(at message.Addr, restores bool) {
	data := make([]byte, 3*message.PageSize)
	r.expectBytes(at, data) // a new block reads as zeros
	_, _ = rand.Read(data)  // it cannot fail
	atomic := r.dice.IntN(2) == 0
	r.operate("write across companies", func(ctx context.Context) (err error) {
		if atomic {
			write := client.TxChange{Kind: client.TxWrite, Address: at, Data: data}
			_, _, err = r.admin.Transact(ctx, client.Transaction{Do: []client.TxChange{write}})
		} else {
			_, err = r.admin.WriteAt(ctx, data, at)
		}
		return err
	})

	if restores {
		s := r.snapshot()
		r.freeSpanning()
		r.restore(s)
		// Forget the snapshots that contain the block, because the heap may later be too small to restore them.
		r.snapshots = r.snapshots[:slices.Index(r.snapshots, s)]
	}
	r.expectBytes(at, data)
}

// contendAtBorder has clients write and read ranges that have bytes in two companies: a short one, and one of several messages.
func (r *run) contendAtBorder(a message.Allocation, border message.Addr) {
	end := a.Address + message.Addr(a.Size)
	for _, reach := range []message.Addr{100, message.MaxData + 100} {
		from, to := max(a.Address, border-reach), min(end, border+reach)
		r.contend(extent{from, int(to - from)}, 0, func() { r.pass(election) })
	}
}

func (r *run) freeSpanning() {
	r.sweep("free it", func(ctx context.Context, c *client.Conn) error {
		a, err := c.Named(ctx, spanningName)
		if message.CodeOf(err) == message.NotAllocated { // an earlier attempt has succeeded
			return nil
		}
		if err != nil {
			return err
		}
		return c.Free(ctx, a)
	})
}

// expectBytes records a finding unless a new client reads want at an address.
func (r *run) expectBytes(at message.Addr, want []byte) {
	got := make([]byte, len(want))
	fresh := r.Dial(r.running()[0])
	r.await("read "+at.String(), func(ctx context.Context) error { return fresh.ReadAt(ctx, got, at) })
	if !bytes.Equal(got, want) {
		r.fail(history.Defect, "the %d bytes at %s are not what was stored there", len(got), at)
	}
}

// companies returns the usage of the heap's companies.
func (r *run) companies() (all []client.Company) {
	r.await("list the companies", func(ctx context.Context) (err error) {
		all, err = r.admin.Companies(ctx)
		if i := slices.IndexFunc(all, func(c client.Company) bool { return c.Leader == nil }); i >= 0 {
			return fmt.Errorf("company %s has no leader", all[i].ID)
		}
		return err
	})
	return all[1:]
}
