package peer

import (
	"context"
	"crypto/sha256"
	"sync"

	"dmalloc/client"
	"dmalloc/message"
)

// Workloads that each exercise one dmalloc feature.
const (
	WriteAll      = "write acknowledged by all owners"
	WriteProvable = "provable write"     // asks for a receipt, but does not fetch it
	WriteProved   = "write with receipt" // also fetches the signed receipt
	Lookup        = "name lookup"
	HashThere     = "job sha256"       // hashes a block on the node that stores it
	HashHere      = "read and SHA-256" // hashes it in the client
	Picture       = "picture"          // the query of the cluster's state that the web page and top use
	Status        = "status"
	ReadWritten   = "read of written pages"
	ReadSnapshot  = "snapshot read"
)

// operation is what a workload does with a block.
type operation func(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error

// features maps each workload that needs only written blocks to its operation.
var features = map[string]operation{
	WriteProvable: proving(false),
	WriteProved:   proving(true),
	HashThere: func(ctx context.Context, c *client.Conn, _ []byte, a message.Addr) error {
		addresses := []message.JobAddress{{Heap: true, Number: uint64(a)}}
		_, err := c.RunJob(ctx, message.JobRequest{Job: "sha256", Addresses: addresses})
		return err
	},
	HashHere: func(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error {
		err := c.ReadAt(ctx, p, a)
		sum := sha256.Sum256(p)
		copy(p, sum[:]) // uses the result
		return err
	},
	ReadWritten: func(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error {
		return c.ReadAt(ctx, p, a)
	},
	Picture: func(ctx context.Context, c *client.Conn, _ []byte, _ message.Addr) error {
		_, err := c.Picture(ctx)
		return err
	},
	Status: func(ctx context.Context, c *client.Conn, _ []byte, _ message.Addr) error {
		_, err := c.Status(ctx)
		return err
	},
}

func write(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error {
	_, err := c.WriteAt(ctx, p, a)
	return err
}

// proving returns a write that asks for a receipt. If fetch is set, it also fetches the signed receipt.
func proving(fetch bool) operation {
	return func(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error {
		withReceipts, receipts := client.WithReceipts(ctx)
		if _, err := c.WriteAt(withReceipts, p, a); err != nil {
			return err
		}
		if !fetch {
			return nil
		}

		leaves := receipts.Leaves() // one for each change that was made with that context
		if len(leaves) != 1 {
			return message.Errorf(message.Internal, "a write has %d receipts; expected 1", len(leaves))
		}
		_, err := c.Receipt(ctx, leaves[0])
		return err
	}
}

// onBlocks adapts a connection so that package bench measures do in place of its writes. Each new block is first filled with
// data, because reading pages that were never written costs nothing.
func onBlocks(options client.MallocOptions, do operation) func(*adapter) {
	return func(c *adapter) {
		c.access = func(ctx context.Context, p []byte, a message.Addr) error {
			return do(ctx, c.heap, p, a)
		}
		c.malloc = func(ctx context.Context, size uint64) (message.Allocation, error) {
			a, err := c.heap.MallocWith(ctx, size, options)
			if err == nil {
				data := letters(make([]byte, size))[:size] // bytes that are not zero
				err = write(ctx, c.heap, data, a.Address)
			}
			return a, err
		}
	}
}

// nameOf returns the name that lookups gives to an allocation.
func nameOf(a message.Addr) string { return measured + "-" + hexName(a) }

// lookups adapts a connection to measure name lookups. Each allocation gets a name, so there are as many names as the baseline,
// etcd, has keys.
func lookups(c *adapter) {
	c.malloc = func(ctx context.Context, size uint64) (message.Allocation, error) {
		a, err := c.heap.Malloc(ctx, size)
		if err == nil {
			err = c.heap.Name(ctx, nameOf(a.Address), a.Address)
		}
		return a, err
	}
	c.access = func(ctx context.Context, _ []byte, a message.Addr) error {
		found, err := c.heap.Named(ctx, nameOf(a))
		if err == nil && found != a {
			return message.Errorf(message.Internal, "the name %s has the address %s; expected %s", nameOf(a), found, a)
		}
		return err
	}
}

// snapshotReads adapts connections to read from a snapshot. The snapshot is taken at the first read, because all blocks exist by
// then. Each read opens the snapshot again, so that its data comes from the nodes and not from the client's cache.
func snapshotReads(ctx context.Context, h *client.Conn) (adapt func(*adapter), release func()) {
	take := sync.OnceValues(func() (client.CreatedSnapshot, error) { return h.Snap(ctx, "") })
	adapt = onBlocks(client.MallocOptions{}, func(ctx context.Context, c *client.Conn, p []byte, a message.Addr) error {
		s, err := take()
		if err != nil {
			return err
		}
		snapshot, err := c.Past(ctx, s.ID)
		if err != nil {
			return err
		}
		return snapshot.ReadAt(p, a)
	})
	release = func() {
		if s, err := take(); err == nil {
			_ = h.DropSnapshot(context.WithoutCancel(ctx), s.ID)
		}
	}
	return adapt, release
}
