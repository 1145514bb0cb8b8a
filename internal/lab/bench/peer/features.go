package peer

import (
	"context"
	"crypto/sha256"
	"strconv"
	"sync"

	"dmalloc/client"
	"dmalloc/message"
)

// Workloads that each exercise one dmalloc feature. They are measured as writes or reads.
const (
	WriteAll      = "write acknowledged by all owners"
	WriteProvable = "provable write"
	WriteProved   = "write with receipt"
	Lookup        = "name lookup"
	HashThere     = "job sha256"
	HashHere      = "read and SHA-256"
	Picture       = "picture"
	Status        = "status"
	ReadWritten   = "read of written pages"
	ReadPast      = "snapshot read"
)

// features maps each of these workloads to the operation that it is measured as, and to its connection adapter.
var features = map[string]struct {
	kind  string
	adapt func(*client.Conn) featureConn
}{
	WriteAll: {"write", func(c *client.Conn) featureConn {
		return featureConn{clientConn: asClient(c), options: client.MallocOptions{Acks: message.AcksAll}}
	}},
	WriteProvable: {"write", func(c *client.Conn) featureConn { return proving(c, false) }},
	WriteProved:   {"write", func(c *client.Conn) featureConn { return proving(c, true) }},
	HashThere: {"read", reading(func(ctx context.Context, c *client.Conn, _ []byte, a message.Addr) error {
		_, err := c.RunJob(ctx, message.JobRequest{Job: "sha256", Addresses: []message.JobAddress{{Heap: true, Number: uint64(a)}}})
		return err
	})},
	HashHere: {"read", reading(func(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error {
		err := c.ReadAt(ctx, p, a)
		sum := sha256.Sum256(p)
		copy(p, sum[:])
		return err
	})},
	ReadWritten: {"read", reading(func(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error { return c.ReadAt(ctx, p, a) })},
	Picture: {"read", reading(func(ctx context.Context, c *client.Conn, _ []byte, _ message.Addr) error {
		_, err := c.Picture(ctx)
		return err
	})},
	Status: {"read", reading(func(ctx context.Context, c *client.Conn, _ []byte, _ message.Addr) error {
		_, err := c.Status(ctx)
		return err
	})},
}

// featureConn replaces reads and writes with the function instead, if that is set.
type featureConn struct {
	clientConn
	options client.MallocOptions
	instead func(context.Context, *client.Conn, []byte, message.Addr) error
}

func reading(read func(context.Context, *client.Conn, []byte, message.Addr) error) func(*client.Conn) featureConn {
	return func(c *client.Conn) featureConn { return featureConn{clientConn: asClient(c), instead: read} }
}

func proving(c *client.Conn, fetch bool) featureConn {
	return featureConn{clientConn: asClient(c), instead: func(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error {
		asking, got := client.WithReceipts(ctx)
		if _, err := c.WriteAt(asking, p, a); err != nil || !fetch {
			return err
		}
		leaves := got.Leaves()
		if len(leaves) != 1 {
			return message.Errorf(message.Internal, "a write has %d receipts; expected 1", len(leaves))
		}
		_, err := c.Receipt(ctx, leaves[0])
		return err
	}}
}

// Malloc also writes the block, because reading pages that were never written costs nothing.
func (c featureConn) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	a, err := c.heap.MallocWith(ctx, size, c.options)
	if err == nil {
		_, err = c.Conn.WriteAt(ctx, letters(make([]byte, size))[:size], a.Address)
	}
	return a, err
}

func (c featureConn) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	if c.instead == nil {
		return c.Conn.WriteAt(ctx, p, a)
	}
	return 0, c.instead(ctx, c.heap, p, a)
}

func (c featureConn) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	return c.instead(ctx, c.heap, p, a)
}

// namingConn names each allocation, and looks that name up instead of reading. Lookups therefore use as many names as etcd's gets
// use keys.
type namingConn struct{ clientConn }

func nameOf(a message.Addr) string { return measured + "-" + strconv.FormatUint(uint64(a), 16) }

func (c namingConn) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	a, err := c.Conn.Malloc(ctx, size)
	if err == nil {
		err = c.heap.Name(ctx, nameOf(a.Address), a.Address)
	}
	return a, err
}

func (c namingConn) ReadAt(ctx context.Context, _ []byte, a message.Addr) error {
	found, err := c.heap.Named(ctx, nameOf(a))
	if err == nil && found != a {
		return message.Errorf(message.Internal, "the name %s has the address %s; expected %s", nameOf(a), found, a)
	}
	return err
}

// snapshotReads adapts connections to read from a snapshot. The first read takes the snapshot, when all blocks exist. Each read reopens it, so
// that its chunks come from the nodes.
func snapshotReads(ctx context.Context, h *client.Conn) (adapt func(Conn) Conn, release func()) {
	take := sync.OnceValues(func() (client.CreatedSnapshot, error) { return h.Snap(ctx, "") })
	read := reading(func(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error {
		s, err := take()
		if err != nil {
			return err
		}
		past, err := c.Past(ctx, s.ID)
		if err != nil {
			return err
		}
		return past.ReadAt(p, a)
	})
	return func(c Conn) Conn { return read(c.(*client.Conn)) }, func() {
		if s, err := take(); err == nil {
			_ = h.DropSnapshot(context.WithoutCancel(ctx), s.ID)
		}
	}
}
