package peer

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/cmd/dmalloc-bench/internal/plain"
	"dmalloc/internal/lab/bench"
	"dmalloc/message"
)

// Conn is a connection to a peer. Every peer supports all but the register operations. Concurrent calls are serialized if the peer's
// protocol requires it.
type Conn interface {
	bench.Heap
	Close() error
}

// Names of the peers.
const (
	Heap          = "dmalloc"
	HeapOne       = "dmalloc, one company" // a single Raft group, like the peers
	HeapSpread    = "dmalloc, one company per node"
	HeapFive      = "dmalloc, five companies"
	HeapFiveNodes = "dmalloc, five nodes"
	HeapNodes     = "dmalloc-node" // without a launcher; it requires Config.Conditions
	HeapSigned    = "dmalloc, signed registers"
	HeapRuns      = "dmalloc, runs"
	HeapSpill     = "dmalloc, spill"
	Etcd          = "etcd"
	Redis         = "redis"          // durable: appendfsync always, and WAIT for the replicas
	RedisVolatile = "redis-volatile" // one process without files
	Memcached     = "memcached"
	Raw           = "raw"            // Dragonboat, one process per replica
	RawGroups     = "raw-groups"     // the same with one group per replica, each with a different leader
	RawInside     = "raw-in-process" // the same in the client's process; needs no server
	Disk          = "disk"           // files, written and synced
	TCP           = "tcp"            // bytes through a connection
	Restic        = "restic"         // repositories, as many as replicas; it cannot be dialed
	Borg          = "borg"           // likewise
	PouchDB       = "pouchdb"        // with PouchDB's own server; it cannot be dialed
)

// Variants of the read workload. The basic workloads are bench.Kinds.
const (
	LeasedRead    = "leased read"    // of one block, under a lease that the connections' nodes hold
	ConfirmedRead = "confirmed read" // confirmed by a majority, regardless of the leader's lease
)

// Order describes one measurement to a client process.
type Order struct {
	Peer        string        `json:"peer"`                // one of the names above
	Work        string        `json:"work"`                // the workload: one of bench.Kinds, or another that run knows
	Addresses   []string      `json:"addresses,omitempty"` // of the peer's members
	Replicas    int           `json:"replicas"`
	Size        uint64        `json:"size"` // bytes in each operation
	Connections int           `json:"connections"`
	InFlight    int           `json:"in_flight"`       // concurrent operations, over all connections
	Batch       int           `json:"batch,omitempty"` // elements in each operation of BatchWrite and BatchPut
	Warmup      time.Duration `json:"warmup"`          // how long the workload runs before it is measured
	Length      time.Duration `json:"length"`          // how long it is measured
	Dir         string        `json:"dir,omitempty"`   // for files of the measurement
	File        string        `json:"file,omitempty"`  // the source for Disk, or the destination for TCP ("" discards the data)
	Raft        Raft          `json:"raft"`
	Pause       time.Duration `json:"pause,omitempty"`  // see bench.Config
	Certs       string        `json:"certs,omitempty"`  // directory of certificates; "" means no TLS
	Direct      string        `json:"direct,omitempty"` // reaches the dmalloc node at Addresses[0] without its proxy

	Dial func(ctx context.Context, address string) (net.Conn, error) `json:"-"` // connects to dmalloc; nil means TCP
}

// Raft holds raw Dragonboat's timing. Tick is in milliseconds, and the other fields are in ticks.
type Raft struct {
	Tick      int `json:"tick"`
	Election  int `json:"election"`
	Heartbeat int `json:"heartbeat"`
}

// Result is the reply of a client process.
type Result struct {
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_us"`
	P99       float64 `json:"p99_us"`
	Count     int     `json:"count"`
	Errors    int     `json:"errors"`
	Error     string  `json:"first_error,omitempty"`
}

// ResultOf returns the figures of a row.
func ResultOf(row bench.Row, firstError string) Result {
	return Result{
		PerSecond: row.PerSecond,
		P50:       row.P50,
		P99:       row.P99,
		Count:     row.Count,
		Errors:    row.Errors,
		Error:     firstError,
	}
}

// dialers maps each peer to a function that opens the i-th connection of an order.
var dialers = map[string]func(context.Context, *Order, int) (Conn, error){
	Heap:          dialHeap,
	HeapOne:       dialHeap,
	HeapSpread:    dialHeap,
	HeapFive:      dialHeap,
	HeapSigned:    dialHeap,
	HeapRuns:      dialHeap,
	HeapSpill:     dialHeap,
	HeapFiveNodes: dialHeap,
	HeapNodes:     dialHeap,
	Etcd:          dialEtcd,
	Redis:         dialRedis,
	RedisVolatile: dialRedis,
	Memcached:     dialMemcached,
	Raw:           dialRaw,
	RawGroups:     dialRaw,
	RawInside:     startRaw,
}

// Do runs the measurement that an order describes.
func Do(ctx context.Context, o Order) (Result, error) {
	switch o.Peer { // the caller times these two as whole processes, so their Result is empty
	case Disk:
		return Result{}, plain.Copy(ctx, o.File, o.Dir, o.Replicas)
	case TCP:
		return Result{}, plain.Receive(ctx, o.Addresses[0], o.File, o.Size)
	}

	dial := dialers[o.Peer]
	if dial == nil || o.Connections < 1 || o.InFlight < 1 {
		return Result{}, message.Errorf(message.InvalidArgument,
			"a measurement requires a known peer, and at least one connection and one operation; got %d connections to %s and %d operations",
			o.Connections, message.Quote(o.Peer), o.InFlight)
	}

	conns, err := dialAll(ctx, &o, dial)
	defer closeAll(conns)
	if err != nil {
		return Result{}, err
	}
	return run(ctx, &o, conns)
}

// run runs an order's workload. Most workloads use the load generator of package bench: an adapter replaces each connection's
// write with the workload's operation, and measure then measures "write".
func run(ctx context.Context, o *Order, conns []Conn) (_ Result, err error) {
	var adapt func(*adapter) // replaces the operations of one connection
	release := func() {}     // removes what was created for the workload
	switch o.Work {
	// These workloads have measurements of their own.
	case Event, KeyEvent:
		return events(ctx, o, conns)
	case LockPair, LockHandoff:
		return locks(ctx, o, conns)
	case BatchWrite, BatchPut:
		return batches(ctx, o, conns)
	case Crowd:
		return fanOut(ctx, o, conns)
	case SyncFirst, SyncNext:
		return syncCopy(ctx, o, conns)
	case LeasedRead:
		return leasedReads(ctx, o, conns)
	case ConfirmedRead:
		return measure(ctx, o, "read", conns, nil) // dialHeap has configured the connections to confirm reads

		// These replace the writes of package bench with another operation.
	case Lookup:
		adapt = lookups
	case Change:
		adapt = transactions
	case ChangeTwo:
		adapt = twoCompanies()
	case TablePut, TableGet:
		release, err = measuredTable(ctx, conns[0].(*client.Conn))
		adapt = func(c *adapter) { tableKeys(c, o.Work == TableGet) }
	case ReadSnapshot:
		adapt, release = snapshotReads(ctx, conns[0].(*client.Conn))
	case DocumentEdit, DocumentEditLarge, DocumentEditLive, DocumentEditFar:
		adapt, release, err = documents(ctx, conns, o.Work)
	case WriteAll:
		adapt = onBlocks(client.MallocOptions{Acks: message.AcksAll}, write)
	default:
		// features has the operations of the workloads that need nothing but written blocks, which onBlocks provides.
		if features[o.Work] == nil { // one of bench.Kinds, which needs no adapter
			return measure(ctx, o, o.Work, conns, nil)
		}
		adapt = onBlocks(client.MallocOptions{}, features[o.Work])
	}
	if err != nil {
		return Result{}, err
	}

	defer release()
	return measure(ctx, o, "write", conns, adapt)
}

// adapter lets package bench measure other operations as the mallocs, frees and writes of a connection.
type adapter struct {
	Conn
	heap   *client.Conn // the same connection, or nil if it does not lead to dmalloc
	malloc func(ctx context.Context, size uint64) (message.Allocation, error)
	free   func(ctx context.Context, a message.Addr) error
	access func(ctx context.Context, p []byte, a message.Addr) error // in place of a write
}

func (c *adapter) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	return c.malloc(ctx, size)
}

func (c *adapter) Free(ctx context.Context, a message.Addr) error { return c.free(ctx, a) }

func (c *adapter) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	return 0, c.access(ctx, p, a)
}

// useKeys makes each allocation a new key, which create stores. The keys remain until their table or namespace is dropped.
func (c *adapter) useKeys(create func(ctx context.Context, p []byte, a message.Addr) error) {
	keys := newKeys()
	c.free = freeNothing
	c.malloc = func(ctx context.Context, size uint64) (message.Allocation, error) {
		a := keys.take(size)
		return a, create(ctx, make([]byte, size), a.Address)
	}
}

func freeNothing(context.Context, message.Addr) error { return nil }

// measure runs one of bench.Kinds on the connections. If adapt is not nil, it wraps each connection in an adapter, and lets
// adapt replace the adapter's operations.
func measure(ctx context.Context, o *Order, work string, conns []Conn, adapt func(*adapter)) (Result, error) {
	if !slices.Contains(bench.Kinds, work) {
		return Result{}, message.Errorf(message.InvalidArgument, "unknown workload %s", message.Quote(work))
	}

	heaps := make([]bench.Heap, len(conns))
	for i, c := range conns {
		if adapt == nil {
			heaps[i] = c
			continue
		}
		a := &adapter{Conn: c, malloc: c.Malloc, free: c.Free}
		a.heap, _ = c.(*client.Conn)
		adapt(a)
		heaps[i] = a
	}

	r, err := bench.Run(ctx, bench.Config{
		Mix:     bench.Mix{work: 1},
		Size:    o.Size,
		Clients: o.InFlight,
		Warmup:  o.Warmup,
		Length:  o.Length,
		Pause:   o.Pause,
		Blocks:  min(4*o.InFlight, 1024),
		Heaps:   heaps,
	})
	if err != nil {
		return Result{}, err
	}
	if len(r.Rows) == 0 {
		return Result{}, message.Errorf(message.Timeout, "no %s completed within %v", o.Work, o.Length)
	}
	return ResultOf(r.Rows[len(r.Rows)-1], r.Error), nil // the last row is the total, or the only one
}

// dialAll opens the connections, a few at a time. On error it still returns those that it opened.
func dialAll(ctx context.Context, o *Order, dial func(context.Context, *Order, int) (Conn, error)) ([]Conn, error) {
	conns, err := bench.Collect(8, o.Connections, func(i int) (Conn, error) { return dial(ctx, o, i) })
	if err != nil {
		err = fmt.Errorf("connect to %s at %s: %w", o.Peer, strings.Join(o.Addresses, ", "), err)
	}
	return conns, err
}

// keys generates addresses for peers that have no allocator, and refuses the register operations for them. A random start keeps
// the addresses distinct between connections.
type keys struct{ next atomic.Uint64 }

func newKeys() *keys {
	k := &keys{}
	k.next.Store(rand.Uint64() >> 8 << 8)
	return k
}

// take returns an allocation at the next address. It stores nothing.
func (k *keys) take(size uint64) message.Allocation {
	return message.Allocation{Address: message.Addr(k.next.Add(1)), Size: size}
}

func (*keys) ReadRegister(context.Context, uint64) (client.Register, error) {
	return client.Register{}, message.Errorf(message.Unsupported, "this peer does not support registers")
}

func (*keys) WriteRegister(context.Context, uint64, []byte) (message.Tag, error) {
	return message.Tag{}, message.Errorf(message.Unsupported, "this peer does not support registers")
}
