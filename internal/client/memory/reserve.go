package memory

import (
	"cmp"
	"context"

	"dmalloc/internal/command/scatter"
	"dmalloc/message"
)

// Reservation is space that a transaction has set aside for a block. Its commit allocates the block with a TakeBlock item.
type Reservation struct {
	message.Allocation
	Txn message.Txn // identifies the reservation
}

// RenewableTxn returns the ID for a reservation that its owner renews. seq must be unique.
func RenewableTxn(owner message.ClientID, seq uint64) message.Txn {
	return message.Txn{Client: owner, Seq: message.RenewableSeq | seq}
}

// Reserve reserves a block in the first company that has the space. If owner is not zero, the reservation belongs to an interactive
// transaction, which renews it under that ID.
func (mc *Client) Reserve(ctx context.Context, size uint64, acks message.Acks, owner message.ClientID) (Reservation, error) {
	ctx = mc.fenceIfKeyed(ctx)
	interactive := owner != message.ClientID{}

	var alarm error // the first refusal that a nearly full disk has caused
	for tried := map[message.CompanyID]bool{}; ; {
		c, ok := mc.chooseCompany(scatter.Grouping(ctx), size, tried)
		// The estimates may be out of date, so ask the other companies too, unless the size exceeds any company's address range.
		if !ok && !mc.Repeatable() && size <= message.WindowSize {
			c, ok = mc.emptiestCompany(0, tried) // size 0 accepts a company whatever its estimated free space
		}
		if !ok && alarm != nil {
			return Reservation{}, alarm
		}
		if !ok {
			return Reservation{}, message.Errorf(message.OutOfMemory, "cannot allocate %s: an allocation in a transaction must fit in one company, and none has that much free space; allocate before the transaction, or request less", message.SizeText(size))
		}

		tried[c] = true
		txn := mc.BeginTxn()
		m := message.New(message.RESERVE)
		m.Txn = txn
		if interactive {
			m.Txn = RenewableTxn(owner, txn.Seq)
		}
		message.Set(m, message.ReserveRequest{Size: size, Home: uint64(c), Acks: acks})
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
			return Reservation{}, err
		}

		if interactive { // its blocks are placed like those of Malloc, and not together for a quick commit
			mc.NoteAllocated(c, size)
		}
		mc.noteReply(ctx, c, a, 0) // updates the estimate of c's free space; 0, because the reply already counts this block

		home, _ := a.Address.Company() // after a referral, it is not c
		x := message.Allocation{
			Address: a.Address,
			Size:    size,
			State:   message.Allocated,
			Blocks:  []message.Block{{Address: a.Address, Size: size, Company: home, Behind: a.Address}},
			Acks:    acks,
			Handle:  message.Handle{Address: a.Address, Size: size, Serial: a.Allocation().Handle.Serial},
		}
		return Reservation{mc.Complete(x), m.Txn}, nil
	}
}
