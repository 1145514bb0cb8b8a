package raw

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/plugin/tan"
	sm "github.com/lni/dragonboat/v4/statemachine"
)

// counter is a minimal state machine that counts entries.
type counter struct{ n uint64 }

func (c *counter) Update(entries []sm.Entry) ([]sm.Entry, error) {
	for i := range entries {
		c.n++
		entries[i].Result = sm.Result{Value: c.n}
	}
	return entries, nil
}
func (c *counter) Lookup(any) (any, error)       { return c.n, nil }
func (c *counter) PrepareSnapshot() (any, error) { return nil, nil }
func (c *counter) SaveSnapshot(any, io.Writer, sm.ISnapshotFileCollection, <-chan struct{}) error {
	return nil
}
func (c *counter) RecoverFromSnapshot(io.Reader, []sm.SnapshotFile, <-chan struct{}) error {
	return nil
}
func (c *counter) Close() error { return nil }

const (
	firstShard = 1               // the shard ID of group 0
	opTimeout  = 5 * time.Second // timeout for a single proposal or read
)

// Group is a Raft group whose replicas all run in this process.
type Group struct {
	dir    string
	hosts  []*dragonboat.NodeHost
	leader int // index in hosts
}

// Config configures a Group, or a single replica for Serve.
type Config struct {
	Replicas  int    // 0 means 3
	Groups    int    // Raft groups, for Serve; 0 means 1; their leaders are spread over the replicas
	Dir       string // the directory for the logs; "" means a temporary directory
	Tick      int    // milliseconds
	Election  int    // ticks
	Heartbeat int
}

func (c Config) replicas() int {
	if c.Replicas == 0 {
		return 3
	}
	return c.Replicas
}

func (c Config) groups() int { return max(c.Groups, 1) }

// Version returns the version of Dragonboat in this program, or "" if the build information does not record it.
func Version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	at := slices.IndexFunc(info.Deps, func(m *debug.Module) bool { return m.Path == "github.com/lni/dragonboat/v4" })
	if at < 0 {
		return ""
	}
	return info.Deps[at].Version
}

// Start starts a group and waits for its leader.
func Start(ctx context.Context, cfg Config) (_ *Group, err error) {
	g := &Group{}
	if g.dir, err = os.MkdirTemp(cfg.Dir, "dmalloc-raw-"); err != nil {
		return nil, fmt.Errorf("create a directory for raw Dragonboat: %w", err)
	}
	defer func() {
		if err != nil {
			g.Close()
		}
	}()

	addresses, err := FreeAddresses(cfg.replicas())
	if err != nil {
		return nil, err
	}
	for i := range addresses {
		nh, err := startReplica(filepath.Join(g.dir, fmt.Sprint(i)), i, addresses, cfg)
		if err != nil {
			return nil, err
		}
		g.hosts = append(g.hosts, nh)
	}

	for {
		if id, _, ok, err := g.hosts[0].GetLeaderID(firstShard); err == nil && ok {
			g.leader = int(id - 1) // replica IDs start at 1
			return g, nil
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return nil, fmt.Errorf("raw Dragonboat elected no leader: %w", ctx.Err())
		}
	}
}

// startReplica starts the NodeHost that listens at addresses[i] and stores its files in dir, with one replica of each group.
func startReplica(dir string, i int, addresses []string, cfg Config) (*dragonboat.NodeHost, error) {
	members := map[uint64]dragonboat.Target{}
	for j, a := range addresses {
		members[uint64(j+1)] = a
	}

	logdb := config.GetTinyMemLogDBConfig()
	logdb.Shards = 1
	nh, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir:    dir,
		RTTMillisecond: uint64(cfg.Tick),
		RaftAddress:    addresses[i],
		Expert: config.ExpertConfig{
			LogDBFactory: tan.Factory,
			LogDB:        logdb,
			Engine: config.EngineConfig{
				ExecShards:     1,
				CommitShards:   1,
				ApplyShards:    1,
				SnapshotShards: 1,
				CloseShards:    1,
			},
		},
	})
	if err != nil {
		return nil, fmt.Errorf("start raw Dragonboat: %w", err)
	}

	newCounter := func(_, _ uint64) sm.IConcurrentStateMachine { return &counter{} }
	for g := range cfg.groups() {
		raftConfig := config.Config{
			ReplicaID:    uint64(i + 1),
			ShardID:      uint64(firstShard + g),
			CheckQuorum:  true,
			PreVote:      true,
			ElectionRTT:  uint64(cfg.Election),
			HeartbeatRTT: uint64(cfg.Heartbeat),
		}
		// The argument false makes the replica a founding member, not one that joins.
		if err := nh.StartConcurrentReplica(members, false, newCounter, raftConfig); err != nil {
			nh.Close()
			return nil, fmt.Errorf("start raw Dragonboat's shard: %w", err)
		}
	}
	return nh, nil
}

// propose submits p as a single proposal, and waits until it is committed and applied.
func propose(ctx context.Context, nh *dragonboat.NodeHost, group int, p []byte) error {
	_, err := nh.SyncPropose(ctx, nh.GetNoOPSession(uint64(firstShard+group)), p)
	return err
}

// linearizableRead performs a read with Raft's ReadIndex protocol.
func linearizableRead(ctx context.Context, nh *dragonboat.NodeHost, group int) error {
	_, err := nh.SyncRead(ctx, uint64(firstShard+group), nil)
	return err
}

// Write proposes p at the replica that was the leader when Start returned.
func (g *Group) Write(ctx context.Context, p []byte) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout) // Dragonboat requires a deadline
	defer cancel()
	return propose(ctx, g.hosts[g.leader], 0, p)
}

// Confirm performs a linearizable read at the same replica as Write.
func (g *Group) Confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	return linearizableRead(ctx, g.hosts[g.leader], 0)
}

// FreeAddresses returns loopback addresses whose ports were free a moment ago.
func FreeAddresses(n int) ([]string, error) {
	var all []string
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("find a free port: %w", err)
		}
		defer l.Close() // each stays open until the end, so that the ports differ
		all = append(all, l.Addr().String())
	}
	return all, nil
}

// Close stops the group and removes its files.
func (g *Group) Close() {
	for _, h := range g.hosts {
		h.Close()
	}
	_ = os.RemoveAll(g.dir)
}

// Propose runs concurrent clients that propose entries of size bytes at the leader, each with one proposal in flight. It returns
// the latencies of the successful proposals that began after the warmup.
func (g *Group) Propose(ctx context.Context, clients, size int, warmup, length time.Duration) []time.Duration {
	return g.run(ctx, clients, warmup, length, func(ctx context.Context, nh *dragonboat.NodeHost) error {
		return propose(ctx, nh, 0, make([]byte, size))
	})
}

// Read is like Propose, but the clients perform linearizable reads.
func (g *Group) Read(ctx context.Context, clients int, warmup, length time.Duration) []time.Duration {
	return g.run(ctx, clients, warmup, length, func(ctx context.Context, nh *dragonboat.NodeHost) error {
		return linearizableRead(ctx, nh, 0)
	})
}

// run lets concurrent clients repeat op at the leader, and returns the latencies of the successful calls after the warmup.
func (g *Group) run(
	ctx context.Context,
	clients int,
	warmup, length time.Duration,
	op func(context.Context, *dragonboat.NodeHost) error,
) []time.Duration {
	nh := g.hosts[g.leader]
	measureFrom := time.Now().Add(warmup)
	end := measureFrom.Add(length)
	ctx, cancel := context.WithDeadline(ctx, end.Add(5*time.Second)) // leaves time for the last operations to finish
	defer cancel()

	var (
		wg  sync.WaitGroup
		mu  sync.Mutex
		all []time.Duration
	)
	for range clients {
		wg.Go(func() {
			var took []time.Duration
			for begin := time.Now(); begin.Before(end) && ctx.Err() == nil; begin = time.Now() {
				err := op(ctx, nh)
				if err == nil && begin.After(measureFrom) {
					took = append(took, time.Since(begin))
				}
			}
			mu.Lock()
			all = append(all, took...)
			mu.Unlock()
		})
	}
	wg.Wait()
	return all
}
