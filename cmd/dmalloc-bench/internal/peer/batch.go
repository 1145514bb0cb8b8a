package peer

import (
	"context"
	"math/rand/v2"
	"slices"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/lab/bench"
	"dmalloc/message"
)

// Workloads that write Order.Batch elements in each call. On etcd, both are a Txn of puts.
const (
	BatchWrite = "batched write"
	BatchPut   = "batched table put"
)

// BatchTargets is the number of allocations or keys over which the elements of the batches are spread.
const BatchTargets = 1 << 15

// The sizes of the batches that create the targets.
const (
	mallocBatch = 1024 // small enough that every company gets its share
	setupBatch  = 128  // the most that etcd accepts by default
)

// SendBatch writes a value to each target in one call. It fails unless every element has succeeded.
type SendBatch func(ctx context.Context, c Conn, targets []message.Addr, value []byte) error

// batches measures batches of writes to existing targets. The rate counts elements; a batch with a failed element counts as
// one error, and none of its elements count.
func batches(ctx context.Context, o *Order, conns []Conn) (Result, error) {
	if o.Batch < 1 || o.Batch > BatchTargets {
		return Result{}, message.Errorf(message.InvalidArgument, "invalid batch size %d: expected 1 to %d", o.Batch, BatchTargets)
	}

	send, targets, release, err := PrepareBatches(ctx, o, conns[0])
	defer release()
	if err != nil {
		return Result{}, err
	}

	// Write to each target once, so that the measurement overwrites existing data.
	parts := slices.Collect(slices.Chunk(targets, setupBatch))
	fill := func(i int) error {
		return send(ctx, conns[i%len(conns)], parts[i], make([]byte, o.Size))
	}
	if err := bench.ForEach(len(parts), len(parts), fill); err != nil {
		return Result{}, err
	}

	// Without shuffling, a batch would have adjacent addresses in one company, which is the best case.
	rng := rand.New(rand.NewPCG(1, 2))
	rng.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })

	// Measure each batch as one write of package bench. The batch ignores the address of that write, and picks its own targets.
	// useKeys replaces the mallocs with which package bench prepares, and access is what runs in place of each write.
	r, err := measure(ctx, o, "write", conns, func(c *adapter) {
		c.useKeys(func(context.Context, []byte, message.Addr) error { return nil }) // the targets exist already
		c.access = func(ctx context.Context, p []byte, _ message.Addr) error {
			from := rand.IntN(len(targets) - o.Batch + 1) // distinct targets, because etcd refuses a Txn that puts a key twice
			return send(ctx, c.Conn, targets[from:from+o.Batch], p)
		}
	})
	r.PerSecond *= float64(o.Batch)
	r.Count *= o.Batch
	return r, err
}

// PrepareBatches returns the addresses or keys of a measurement, and how to write to them. Call release even after an error.
func PrepareBatches(ctx context.Context, o *Order, c Conn) (send SendBatch, targets []message.Addr, release func(), err error) {
	cleanup := context.WithoutCancel(ctx)
	h, ours := c.(*client.Conn)       // ours means that the peer is dmalloc
	if ours && o.Work == BatchWrite { // the targets are real allocations
		for len(targets) < BatchTargets && err == nil {
			var some []message.Addr
			some, err = h.MallocBatch(ctx, slices.Repeat([]uint64{o.Size}, mallocBatch))
			targets = append(targets, some...)
		}
		return writeBatch, targets, func() { _ = h.FreeBatch(cleanup, targets) }, err
	}

	// Otherwise the targets are keys, which are derived from made-up addresses.
	numbers := newKeys()
	for range BatchTargets {
		targets = append(targets, numbers.take(o.Size).Address)
	}
	if ours {
		release, err = measuredTable(ctx, h)
		return putBatch, targets, release, err
	}
	if e, ok := c.(*etcdConn); ok {
		// Delete the whole range of keys with one request.
		deleteAll := appendBytes(nil, rangeKey, key(targets[0]))
		deleteAll = appendBytes(deleteAll, rangeEnd, key(targets[BatchTargets-1]+1))
		return etcdBatch, targets, func() { _, _ = e.call(cleanup, etcdDelete, deleteAll) }, nil
	}
	return nil, nil, func() {}, message.Errorf(message.Unsupported, "%s does not support batches", o.Peer)
}

// writeBatch is the SendBatch that writes to dmalloc allocations.
func writeBatch(ctx context.Context, c Conn, targets []message.Addr, value []byte) error {
	writes := make([]client.Range, len(targets))
	for i, a := range targets {
		writes[i] = client.Range{Address: a, Data: value}
	}
	return c.(*client.Conn).WriteBatch(ctx, writes) // nil only if every element has succeeded
}

// putBatch is the SendBatch that puts keys into a dmalloc table.
func putBatch(ctx context.Context, c Conn, targets []message.Addr, value []byte) error {
	puts := make([]tables.Put, len(targets))
	text := letters(value) // a JSON string of the same length
	for i, a := range targets {
		puts[i] = tables.Put{Key: hexName(a), Value: text}
	}

	rows, err := c.(*client.Conn).TablePutBatch(ctx, measured, puts) // measured is the table's name
	if err != nil {
		return err
	}
	for i := range rows {
		if rows[i].Version == 0 {
			return message.Errorf(message.Internal, "put %d of a batch returned neither a version nor an error", i)
		}
	}
	return nil
}

// etcdBatch is the SendBatch that sends etcd a Txn of puts. It encodes the protobuf messages by hand: appendBytes adds a field,
// and find and fields read one. Constants such as putKey are field numbers (etcd_proto.go).
func etcdBatch(ctx context.Context, c Conn, targets []message.Addr, value []byte) error {
	request := make([]byte, 0, len(targets)*(len(value)+32))
	var put, op []byte
	for _, a := range targets {
		put = appendBytes(put[:0], putKey, key(a))
		put = appendBytes(put, putValue, value)
		op = appendBytes(op[:0], opPut, put)
		request = appendBytes(request, txnSuccess, op)
	}

	answer, err := c.(*etcdConn).call(ctx, etcdTxn, request)
	if err != nil {
		return err
	}

	done := 0
	for response := range fields(answer, txnResponses) {
		if _, ok := find(response.bytes, opPut); ok {
			done++
		}
	}
	succeeded, _ := find(answer, txnSucceeded)
	if succeeded.number != 1 || done != len(targets) {
		return message.Errorf(message.Internal, "etcd confirmed %d of the %d puts of a Txn", done, len(targets))
	}
	return nil
}
