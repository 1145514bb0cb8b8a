package harness

import (
	"context"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/compare"
	"dmalloc/cmd/dmalloc-bench/internal/delay"
	"dmalloc/cmd/dmalloc-bench/internal/httpload"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/message"
)

// ComparisonConfig holds the parameters of a comparison.
type ComparisonConfig struct {
	Programs Programs
	Replicas int    // of each system
	Size     uint64 // bytes of the file that is written and read
	Held     uint64 // bytes in the heap for the snapshot benchmarks
	Warmup   time.Duration
	Length   time.Duration
	Version  string    // of dmalloc
	Raft     peer.Raft // dmalloc's Raft timing, which raw Dragonboat also uses
}

// Comparison implements compare.Bench with real processes.
type Comparison struct {
	Programs
	cfg          ComparisonConfig
	dir          string                    // temporary directory for peers and files
	tidy         func()                    // deletes dir
	heaps        map[string]rig.Cluster    // running dmalloc clusters, by peer name
	servers      map[string]*peer.Server   // other running systems, by peer name
	file         string                    // input of the transfer benchmarks; "" until it is created
	fileAt       message.Addr              // its address on the heap, or 0
	snapshotters map[string]*snapshotState // by peer name
	filled       bool                      // the heap already holds the documents of the synchronization benchmarks
}

// Compare prepares a comparison and creates its temporary directory. The caller must call End.
func Compare(cfg ComparisonConfig) (_ *Comparison, err error) {
	c := &Comparison{
		Programs:     cfg.Programs,
		cfg:          cfg,
		heaps:        map[string]rig.Cluster{},
		servers:      map[string]*peer.Server{},
		snapshotters: map[string]*snapshotState{},
	}
	c.dir, c.tidy, err = c.tempDir()
	if err != nil {
		return nil, err
	}
	return c, nil
}

// End stops everything that still runs, and deletes the files.
func (c *Comparison) End() {
	for name := range c.servers {
		c.Close(name)
	}
	for name := range c.heaps {
		c.Close(name)
	}
	c.tidy()
}

// Open starts the named peer, which is a dmalloc cluster or another system, and returns its version.
func (c *Comparison) Open(ctx context.Context, server string, under delay.Conditions) (string, error) {
	if shape, ours := c.shape(server); ours {
		h, err := c.start(ctx, shape)
		if err == nil {
			c.heaps[server] = h
		}
		return c.cfg.Version, err
	}
	s, err := c.startPeer(ctx, server, under)
	if err != nil {
		return "", err
	}
	c.servers[server] = s
	return s.Version, nil
}

func (c *Comparison) startPeer(ctx context.Context, name string, under delay.Conditions) (*peer.Server, error) {
	return peer.Start(ctx, name, peer.Config{
		Dir:        c.dir,
		Replicas:   c.cfg.Replicas,
		Dmalloc:    c.Dmalloc,
		RawNode:    []string{c.Self, "raw-node"},
		Raft:       c.cfg.Raft,
		Conditions: under,
	})
}

// shape returns the configuration of a dmalloc cluster by name. It returns false for any other peer.
func (c *Comparison) shape(name string) (Shape, bool) {
	// Leave space for the file in addition to other data. Heap memory that is never written uses no RAM.
	s := Shape{
		Nodes:            c.cfg.Replicas,
		Replicas:         c.cfg.Replicas,
		RegisterReplicas: c.cfg.Replicas,
		Memory:           3 * max(c.cfg.Size, c.cfg.Held),
	}
	switch name {
	case peer.Heap: // the defaults
	case peer.HeapOne:
		s.Companies = 1
	case peer.HeapSpread:
		s.Companies = s.Nodes
	case peer.HeapFive:
		s.Companies = 5
	case peer.HeapFiveNodes:
		s.Nodes = max(s.Nodes, 5)
	case peer.HeapSigned:
		s.Nodes = max(s.Nodes, signed.MinReplicas)
		s.RegisterReplicas = signed.MinReplicas
		s.Signed = true
	case peer.HeapRuns:
		s.Runs = 64 // as --runs, which turns on the preallocation of blocks
	case peer.HeapSpill:
		s.Spill = c.dir
	default:
		return s, false
	}
	return s, true
}

// Close stops the named peer.
func (c *Comparison) Close(server string) {
	delete(c.snapshotters, server)
	if h := c.heaps[server]; h != nil {
		h.Close()
		// The documents and the uploaded file are gone with the cluster.
		c.filled = false
		delete(c.heaps, server)
		c.fileAt = 0
		return
	}
	if s := c.servers[server]; s != nil { // a heap that failed to restart is in neither map
		s.Close()
		delete(c.servers, server)
	}
}

// addresses returns the client addresses of a peer or a heap.
func (c *Comparison) addresses(system string) []string {
	if s := c.servers[system]; s != nil {
		return s.Addresses
	}
	if h := c.heaps[system]; h != nil {
		return addresses(h)
	}
	return nil
}

// measureLimit bounds one measurement with its preparation, so that a row that hangs cannot block the run forever.
const measureLimit = 10 * time.Minute

// Measure runs one task in a separate process, after all servers have finished their background work.
func (c *Comparison) Measure(ctx context.Context, t compare.Task, u compare.Unit) (compare.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Length+measureLimit)
	defer cancel()

	// The uploaded file stays on the heap during the transfer benchmarks, because later reads need it.
	keepFile := t.Work == compare.Download || t.Work == compare.Receive || t.Peer == peer.Disk
	if !keepFile {
		if err := c.unload(ctx); err != nil { // frees it
			return compare.Sample{}, err
		}
	}

	settled := c.settle(ctx)
	s, err := c.measure(ctx, t, u)
	if !settled {
		s.Warning = "the servers were still busy before a measurement"
	}
	return s, err
}

// measure dispatches a task to its measurement. Those that need no special treatment run in a client process.
func (c *Comparison) measure(ctx context.Context, t compare.Task, u compare.Unit) (compare.Sample, error) {
	if s := c.servers[t.Peer]; s != nil && s.Delays != nil { // it runs with added network and disk delays
		return c.delayed(ctx, s, t, u)
	}
	if t.Peer == compare.Mapped || t.Peer == compare.Plain { // a program with or without cluster memory
		value, err := c.programs(ctx, t, u)
		return compare.Sample{Value: value}, err
	}

	switch t.Work {
	case compare.Upload, compare.Download, compare.Receive:
		return inSeconds(c.bulk(ctx, t))
	case compare.SnapFirst, compare.SnapNext, compare.SnapRemove:
		return inSeconds(c.snapshotterFor(t).do(ctx, t.Work)) // a heap snapshot, or a backup by the baseline
	case compare.SnapWait:
		return c.snapWait(ctx, t)
	case peer.SyncFirst, peer.SyncNext:
		return inSeconds(c.sync(ctx, t))
	case compare.EventFailover:
		return inSeconds(c.nextEvent(ctx, t))
	case compare.Idle:
		percent, err := c.idle(ctx, t.Peer)
		return compare.Sample{Value: percent}, err
	case compare.Start:
		return inSeconds(c.startTime(ctx, t.Peer))
	case compare.Failover:
		return inSeconds(c.failover(ctx, t))
	case httpload.Put, httpload.Get, httpload.KeyedPut, httpload.BasisPut:
		rate, err := httpload.Measure(ctx, c.overHTTP(t))
		return compare.Sample{Value: rate}, err
	case httpload.PythonPut:
		median, err := httpload.MeasurePython(ctx, c.overHTTP(t))
		return compare.Sample{Value: median, P50: median}, err
	}

	r, err := c.client(ctx, c.order(t, t.Work))
	return sampleOf(r, u), err
}

// sampleOf converts a client's result. The value is the median latency if u is Microseconds, and the rate otherwise.
func sampleOf(r peer.Result, u compare.Unit) compare.Sample {
	s := compare.Sample{Value: r.PerSecond, P50: r.P50, Errors: r.Errors, Error: r.Error}
	if u == compare.Microseconds {
		s.Value = r.P50
	}
	return s
}

func inSeconds(took time.Duration, err error) (compare.Sample, error) {
	return compare.Sample{Value: took.Seconds()}, err
}

// overHTTP describes a measurement of all nodes of a heap, or all members of etcd.
func (c *Comparison) overHTTP(t compare.Task) httpload.Config {
	api := httpload.Etcd
	servers := c.addresses(t.Peer)
	if h := c.heaps[t.Peer]; h != nil {
		api = httpload.Table
		servers = nil
		for _, n := range h.Directory().Present() {
			servers = append(servers, n.HTTP)
		}
	}
	return httpload.Config{
		API:         api,
		Work:        t.Work,
		Addresses:   servers,
		Connections: t.Connections,
		Keys:        httpload.Keys,
		Size:        int(t.Size),
		Dir:         c.dir,
		Warmup:      c.cfg.Warmup,
		Length:      c.cfg.Length,
	}
}

// sync times the first synchronization of the documents to a local copy, or a second one with no changes.
func (c *Comparison) sync(ctx context.Context, t compare.Task) (time.Duration, error) {
	if s := c.servers[t.Peer]; s != nil { // PouchDB
		first, next, err := s.Sync(ctx)
		if t.Work == peer.SyncNext {
			return next, err
		}
		return first, err
	}

	if !c.filled {
		if err := peer.FillDocuments(ctx, c.heaps[t.Peer].Heap()); err != nil {
			return 0, err
		}
		c.filled = true
	}
	r, err := c.client(ctx, c.order(t, t.Work))
	return time.Duration(r.P50 * float64(time.Microsecond)), err // the client reports its single time as the median
}

// order builds a peer.Order, which tells a client process to run the given workload with a task's parameters.
func (c *Comparison) order(t compare.Task, work string) peer.Order {
	return peer.Order{
		Peer:        t.Peer,
		Work:        work,
		Addresses:   c.addresses(t.Peer),
		Replicas:    c.cfg.Replicas,
		Size:        t.Size,
		Connections: t.Connections,
		InFlight:    t.InFlight,
		Batch:       t.Batch,
		Pause:       t.Pause,
		Warmup:      c.cfg.Warmup,
		Length:      c.cfg.Length,
		Dir:         c.dir,
		Raft:        c.cfg.Raft,
	}
}
