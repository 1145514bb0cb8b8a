package memory

import (
	"context"
	"maps"
	"slices"
	"sync"

	"dmalloc/block"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Reservations is the space that one transaction has set aside for its new blocks. It renews that space from the first block until
// Close, or until the client stops. Only one goroutine may use it.
//
// The more blocks a transaction has allocated, the more spare ones it asks for, so the number of requests grows only with the
// logarithm of the number of blocks. The requests depend on nothing but the sizes and the replies. A repetition of a keyed
// transaction therefore places its blocks as the first call did.
type Reservations struct {
	mc          *Client
	owner       message.ClientID // the Txn.Client of its requests
	interactive bool             // its blocks are placed like those of Malloc, and not together for a quick commit
	all         []reservation
	supplies    map[blockClass]*supply
	stop        func() // ends the renewals; nil until they have started

	mu       sync.Mutex // guards renewals
	renewals map[renewal]bool
}

// ReservedBlock is a block that a commit can allocate with a TakeBlock item.
type ReservedBlock struct {
	message.Allocation
	Txn message.Txn // identifies its reservation
}

// blockClass is what the blocks of one reservation have in common.
type blockClass struct {
	acks  message.Acks
	paged bool // they consist of whole pages; smaller blocks between them would waste space on alignment
}

// supply is the source of a transaction's blocks of one class.
type supply struct {
	unused        reservation // what is left of the newest reservation
	blocks, bytes uint64      // the number of blocks so far, and their footprints
}

// usedPerSpare is how many blocks, or bytes, a transaction must have used for each spare one that it asks for.
const usedPerSpare = 4

// NewReservations returns the reservations of a new transaction. An interactive one is a client.Session.
func (mc *Client) NewReservations(interactive bool) *Reservations {
	return &Reservations{
		mc:          mc,
		owner:       rpc.NewID(),
		interactive: interactive,
		supplies:    map[blockClass]*supply{},
		renewals:    map[renewal]bool{},
	}
}

// Block returns a new block. It may share its reservation with others, which must then be allocated by the same commit.
func (rs *Reservations) Block(ctx context.Context, size uint64, acks message.Acks) (ReservedBlock, error) {
	if size == 0 { // the company words the refusal
		return rs.SeparateBlock(ctx, size, acks)
	}

	footprint := block.Footprint(size)
	class := blockClass{acks: acks, paged: footprint >= message.PageSize}
	s := rs.supplies[class]
	if s == nil {
		s = new(supply)
		rs.supplies[class] = s
	}

	if footprint > s.unused.Size {
		spare := min(s.blocks, s.bytes/footprint) / usedPerSpare
		r, err := rs.add(ctx, message.ReserveRequest{Size: size, Spare: spare, Acks: acks})
		if err != nil {
			return ReservedBlock{}, err
		}
		s.unused = r
	} else if rs.interactive {
		rs.mc.NoteAllocated(s.unused.company, size)
	}

	b := rs.firstBlock(s.unused, size, acks)
	s.unused.Addr += message.Addr(footprint)
	s.unused.Size -= footprint
	s.blocks++
	s.bytes += footprint
	return b, nil
}

// SeparateBlock returns a new block that has a reservation to itself.
func (rs *Reservations) SeparateBlock(ctx context.Context, size uint64, acks message.Acks) (ReservedBlock, error) {
	r, err := rs.add(ctx, message.ReserveRequest{Size: size, Acks: acks})
	if err != nil {
		return ReservedBlock{}, err
	}
	return rs.firstBlock(r, size, acks), nil
}

// firstBlock describes the block of size bytes at the start of r.
func (rs *Reservations) firstBlock(r reservation, size uint64, acks message.Acks) ReservedBlock {
	x := message.Allocation{
		Address: r.Addr,
		Size:    size,
		State:   message.Allocated,
		Blocks:  []message.Block{{Address: r.Addr, Size: size, Company: r.company, Behind: r.Addr}},
		Acks:    acks,
		Handle:  message.Handle{Address: r.Addr, Size: size, Serial: r.serial},
	}
	return ReservedBlock{rs.mc.Complete(x), r.txn}
}

// add makes a reservation, and renews it from now on.
func (rs *Reservations) add(ctx context.Context, q message.ReserveRequest) (reservation, error) {
	r, err := rs.mc.reserve(ctx, q, rs.owner, rs.interactive)
	if err != nil {
		return reservation{}, err
	}
	rs.all = append(rs.all, r)

	rs.mu.Lock()
	rs.renewals[renewal{r.company, r.txn.Client}] = true
	rs.mu.Unlock()
	if rs.stop == nil {
		rs.stop = rs.mc.Keep(rs.renew)
	}
	return r, nil
}

// renewal is one request that keeps reservations from lapsing: all those of a client ID in a company.
type renewal struct {
	company message.CompanyID
	client  message.ClientID
}

// renewInterval leaves time for several renewals to fail before a reservation lapses.
const renewInterval = message.ReservationTTL / 6

func (rs *Reservations) renew(ctx context.Context) {
	for wait.Sleep(ctx, renewInterval) {
		rs.mu.Lock()
		renewals := slices.Collect(maps.Keys(rs.renewals))
		rs.mu.Unlock()

		round, cancel := context.WithTimeout(rpc.Urgently(ctx), renewInterval)
		// The next round makes up for a failure. If a reservation lapses, the commit reports it.
		_ = wait.Each(renewals, func(r renewal) error {
			return rs.mc.Unkeyed().SendTxnOp(round, r.company, message.LOOK, renewableTxn(r.client, 0))
		})
		cancel()
	}
}

// maxReleases bounds the requests that Release has in flight.
const maxReleases = 256

// Release gives back the reservations, except those that a commit has taken, and calls Close. It goes on for a while if ctx has
// ended. The reservations that it cannot reach lapse. rs may be nil.
func (rs *Reservations) Release(ctx context.Context, taken map[message.Txn]bool) {
	if rs == nil {
		return
	}
	unused := slices.DeleteFunc(rs.all, func(r reservation) bool { return taken[r.txn] })
	rs.Close()
	if len(unused) == 0 {
		return
	}

	ctx, cancel := rs.mc.WithTimeout(context.WithoutCancel(ctx), rpc.CleanupTimeout)
	defer cancel()
	for some := range slices.Chunk(unused, maxReleases) {
		_ = wait.Each(some, func(r reservation) error { return rs.mc.SendTxnOp(ctx, r.company, message.ABORT, r.txn) })
	}
}

// Close stops the renewals, and forgets the reservations. rs may be nil.
func (rs *Reservations) Close() {
	if rs == nil || rs.stop == nil {
		return
	}
	rs.stop()
	rs.all = nil
}
