package peer

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/lab/bench/plain"
	"dmalloc/message"
)

// Conn is a connection to a peer. All but register operations work with every one, concurrently where the peer can,
// one after the other where not.
type Conn interface {
	bench.Heap
	Close() error
}

// Names of what can be dialed.
const (
	Heap          = "dmalloc"
	HeapOne       = "dmalloc, one company" // all of it in one Raft group, as peers that have only one
	HeapFive      = "dmalloc, five companies"
	HeapSigned    = "dmalloc, signed registers"
	HeapRuns      = "dmalloc, runs"
	HeapSpill     = "dmalloc, spill"
	Etcd          = "etcd"
	Redis         = "redis"          // durable: append-only files, synced at once, and replicas that are waited for
	RedisVolatile = "redis-volatile" // one process without files
	Memcached     = "memcached"
	Raw           = "raw"            // Dragonboat, a process a replica
	RawGroups     = "raw-groups"     // as many groups of it as replicas, led by different ones
	RawInside     = "raw-in-process" // the same in the client's process; needs no server
	Disk          = "disk"           // files, written and synced
	TCP           = "tcp"            // bytes through a connection
	Restic        = "restic"         // repositories, as many as replicas; it cannot be dialed
	Borg          = "borg"           // likewise
	PouchDB       = "pouchdb"        // with the server of its makers; it cannot be dialed
)

// Works that are reads under other conditions; all others are the kinds of package bench.
const (
	LeasedRead    = "leased read"    // of one block, under a lease that the connections' nodes hold
	ConfirmedRead = "confirmed read" // which a majority confirms, whatever lease the leader has
)

// Order is one measurement, as a client process is told it.
type Order struct {
	Peer        string        `json:"peer"`
	Work        string        `json:"work"`
	Addresses   []string      `json:"addresses,omitempty"`
	Replicas    int           `json:"replicas"`
	Size        uint64        `json:"size"`
	Connections int           `json:"connections"`
	InFlight    int           `json:"in_flight"`
	Batch       int           `json:"batch,omitempty"` // elements in each operation of BatchWrite and BatchPut
	Warmup      time.Duration `json:"warmup"`
	Length      time.Duration `json:"length"`
	Dir         string        `json:"dir,omitempty"`  // for files of the measurement
	File        string        `json:"file,omitempty"` // what disk copies, or where tcp puts what it gets; "": nowhere
	Raft        Raft          `json:"raft"`

	Dial func(ctx context.Context, address string) (net.Conn, error) `json:"-"` // connects to dmalloc; nil means TCP
}

// Raft has the times of raw Dragonboat: ms, ticks, ticks.
type Raft struct {
	Tick      int `json:"tick"`
	Election  int `json:"election"`
	Heartbeat int `json:"heartbeat"`
}

// Result is what a client process answers.
type Result struct {
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_us"`
	P99       float64 `json:"p99_us"`
	Count     int     `json:"count"`
	Errors    int     `json:"errors"`
	Error     string  `json:"first_error,omitempty"`
}

// dialers make the i-th connection of an order.
func dialers() map[string]func(ctx context.Context, o *Order, i int) (Conn, error) {
	return map[string]func(context.Context, *Order, int) (Conn, error){
		Heap: dialHeap, HeapOne: dialHeap, HeapFive: dialHeap, HeapSigned: dialHeap, HeapRuns: dialHeap, HeapSpill: dialHeap,
		Etcd: dialEtcd, Redis: dialRedis, RedisVolatile: dialRedis, Memcached: dialMemcached, Raw: dialRaw, RawGroups: dialRawGroups, RawInside: startRaw,
	}
}

// Do measures as ordered.
func Do(ctx context.Context, o Order) (Result, error) {
	switch o.Peer {
	case Disk:
		return Result{}, plain.Copy(ctx, o.File, o.Dir, o.Replicas)
	case TCP:
		return Result{}, plain.Receive(ctx, o.Addresses[0], o.File, o.Size)
	}
	dial := dialers()[o.Peer]
	if dial == nil || o.Connections < 1 || o.InFlight < 1 {
		return Result{}, message.Errorf(message.InvalidArgument, "a measurement requires a known peer, and at least one connection and one operation; got %d connections to %s and %d operations", o.Connections, message.Quote(o.Peer), o.InFlight)
	}
	conns, err := dialAll(ctx, &o, dial)
	defer func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}()
	if err != nil {
		return Result{}, err
	}
	switch o.Work {
	case Event, KeyEvent:
		return events(ctx, &o, conns)
	case LockPair, LockHandoff:
		return locks(ctx, &o, conns)
	case BatchWrite, BatchPut:
		return batches(ctx, &o, conns)
	case Crowd:
		return crowd(ctx, &o, conns)
	case SyncFirst, SyncNext:
		return syncCopy(ctx, &o, conns)
	}
	if o.Work == LeasedRead {
		under, release, err := lease(ctx, &o, conns)
		if err != nil {
			return Result{}, err
		}
		defer release()
		return measure(ctx, &o, "read", under)
	}
	if o.Work == ConfirmedRead {
		return measure(ctx, &o, "read", conns)
	}
	under, kind, release, err := differently(ctx, &o, conns)
	if err != nil {
		return Result{}, err
	}
	defer release()
	return measure(ctx, &o, kind, under)
}

// measure does work of package bench.
func measure(ctx context.Context, o *Order, work string, conns []Conn) (Result, error) {
	if !slices.Contains(bench.Kinds, work) {
		return Result{}, message.Errorf(message.InvalidArgument, "unknown workload %s", message.Quote(work))
	}
	heaps := make([]bench.Heap, len(conns))
	for i, c := range conns {
		heaps[i] = c
	}
	r, err := bench.Run(ctx, bench.Config{Mix: bench.Mix{work: 1}, Size: o.Size, Clients: o.InFlight, Warmup: o.Warmup, Length: o.Length,
		Blocks: min(4*o.InFlight, 1024), Heaps: heaps})
	if err != nil {
		return Result{}, err
	}
	if len(r.Rows) == 0 {
		return Result{}, message.Errorf(message.Timeout, "no %s completed within %v", work, o.Length)
	}
	row := r.Rows[len(r.Rows)-1]
	return Result{PerSecond: row.PerSecond, P50: row.P50, P99: row.P99, Count: row.Count, Errors: row.Errors, Error: r.Error}, nil
}

// dialAll makes the connections, a few at a time. Those that were made are returned with an error, too.
func dialAll(ctx context.Context, o *Order, dial func(context.Context, *Order, int) (Conn, error)) ([]Conn, error) {
	var (
		mu    sync.Mutex // guards what follows
		made  []Conn
		first error
		wg    sync.WaitGroup
		next  atomic.Int64
	)
	for range min(o.Connections, 8) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < o.Connections; i = int(next.Add(1)) - 1 {
				c, err := dial(ctx, o, i)
				mu.Lock()
				if err == nil {
					made = append(made, c)
				} else if first == nil {
					first = fmt.Errorf("connect to %s at %s: %w", o.Peer, strings.Join(o.Addresses, ", "), err)
				}
				failed := first != nil
				mu.Unlock()
				if failed {
					return
				}
			}
		})
	}
	wg.Wait()
	return made, first
}

// keys gives out addresses as a peer without any needs them: numbers that no other connection gives.
type keys struct{ next atomic.Uint64 }

func newKeys() *keys {
	k := &keys{}
	k.next.Store(rand.Uint64() >> 8 << 8)
	return k
}

func (k *keys) take(size uint64) message.Allocation {
	return message.Allocation{Address: message.Addr(k.next.Add(1)), Size: size}
}

// noRegisters is for peers that have none.
type noRegisters struct{}

func (noRegisters) ReadRegister(context.Context, uint64) (client.Register, error) {
	return client.Register{}, message.Errorf(message.Unsupported, "this peer does not support registers")
}

func (noRegisters) WriteRegister(context.Context, uint64, []byte) (message.Tag, error) {
	return message.Tag{}, message.Errorf(message.Unsupported, "this peer does not support registers")
}
