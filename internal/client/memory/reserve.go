package memory

import (
	"cmp"
	"context"

	"dmalloc/block"
	"dmalloc/internal/command/scatter"
	"dmalloc/message"
)

// reservation is an extent that a company has set aside for the new blocks of a transaction.
type reservation struct {
	block.Extent
	company message.CompanyID
	txn     message.Txn // identifies it
	serial  uint64      // of all its blocks
}

// renewableTxn returns the ID for a reservation that its owner renews. seq must be unique.
func renewableTxn(owner message.ClientID, seq uint64) message.Txn {
	return message.Txn{Client: owner, Seq: message.RenewableSeq | seq}
}

// reserve sends q to the first company that has the space for one block. owner and interactive are those of Reservations.
func (mc *Client) reserve(
	ctx context.Context, q message.ReserveRequest, owner message.ClientID, interactive bool,
) (reservation, error) {
	ctx = mc.fenceIfKeyed(ctx)
	size := q.Size

	var alarm error // the first refusal that a nearly full disk has caused
	for tried := map[message.CompanyID]bool{}; ; {
		c, ok := mc.chooseCompany(scatter.Grouping(ctx), size, tried)
		// The estimates may be out of date, so ask the other companies too, unless the size exceeds any company's address range.
		if !ok && !mc.Repeatable() && size <= message.WindowSize {
			c, ok = mc.emptiestCompany(0, tried) // size 0 accepts a company whatever its estimated free space
		}
		if !ok && alarm != nil {
			return reservation{}, alarm
		}
		if !ok {
			return reservation{}, message.Errorf(message.OutOfMemory, "cannot allocate %s: an allocation in a transaction must fit in one company, and none has that much free space; allocate before the transaction, or request less", message.SizeText(size))
		}

		tried[c] = true
		txn := mc.BeginTxn()
		m := message.New(message.RESERVE)
		m.Txn = renewableTxn(owner, txn.Seq)
		q.Home = uint64(c)
		message.Set(m, q)
		a, err := mc.sendReferable(ctx, c, m, size, mc.Do)
		mc.EndSeq(txn.Seq)
		if err == nil {
			err = a.Err()
		}

		if message.CodeOf(err) == message.OutOfMemory {
			mc.SetFreeSpace(c, a.AllocReply().Largest)
			alarm = cmp.Or(alarm, diskAlarm(size, err))
			continue
		}
		if err != nil {
			return reservation{}, err
		}

		if interactive {
			mc.NoteAllocated(c, size)
		}
		mc.noteReply(ctx, c, a, 0) // updates the estimate of c's free space; 0, because the reply already counts this block

		home, _ := a.Address.Company() // after a referral, it is not c
		extent := block.Extent{Addr: a.Address, Size: block.Footprint(a.Size)}
		// A repetition of a keyed request gets the reservation of the first call, which has another ID than m.
		return reservation{Extent: extent, company: home, txn: a.Txn, serial: a.Allocation().Handle.Serial}, nil
	}
}
