package peer

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/message"
)

const leasedBlock = 1 << 20 // bytes that leased reads are spread over

// dialHeap connects to a dmalloc cluster. Each Conn is a separate client with its own TCP connections.
func dialHeap(ctx context.Context, o *Order, i int) (_ Conn, err error) {
	options := client.Options{
		Confirm: o.Work == ConfirmedRead, // a majority confirms each read
		Spread:  o.Work == ChangeTwo,     // allocations go to different companies
		Dial:    o.Dial,
	}
	if o.Certs != "" {
		options.Certs, err = certs.Load(o.Certs, certs.Client)
		if err != nil {
			return nil, err
		}
	}
	// With added delays, each node's address is that of a proxy. A client that runs next to a node bypasses that node's proxy.
	if o.Direct != "" {
		options.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == o.Addresses[0] {
				address = o.Direct
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	return client.DialWith(ctx, o.Addresses[i%len(o.Addresses)], options)
}

// places stands in for the allocator in leasedReads. It hands out addresses within the leased block, wrapping around at its end.
type places struct {
	block message.Addr
	next  atomic.Uint64
}

// leasedReads measures reads of a block on which each connection's node has taken a read lease. The lease outlasts the longest
// allowed measurement.
func leasedReads(ctx context.Context, o *Order, conns []Conn) (Result, error) {
	h, ok := conns[0].(*client.Conn)
	if !ok || o.Size > leasedBlock {
		return Result{}, message.Errorf(message.Unsupported, "%s does not support leases of %d bytes", o.Peer, o.Size)
	}

	a, err := h.Malloc(ctx, leasedBlock)
	if err != nil {
		return Result{}, err
	}
	defer func() { _ = h.Free(context.WithoutCancel(ctx), a.Address) }()

	all := &places{block: a.Address}
	for _, c := range conns {
		if _, err := c.(*client.Conn).Lease(ctx, a.Address, "r", message.MaxLease*time.Millisecond); err != nil {
			return Result{}, err
		}
	}
	// Let package bench read, but give it addresses in the leased block in place of new allocations.
	return measure(ctx, o, "read", conns, func(c *adapter) {
		c.malloc = all.take
		c.free = freeNothing
	})
}

func (p *places) take(_ context.Context, size uint64) (message.Allocation, error) {
	n := p.next.Add(1)
	offset := n * size % (leasedBlock - size + 1)
	return message.Allocation{Address: p.block + message.Addr(offset), Size: size}, nil
}
