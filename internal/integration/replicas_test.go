package integration_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"dmalloc/client/registers"
	"dmalloc/client/snapshots"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// replicaTest is a cluster with some registers.
type replicaTest struct {
	*testcluster.Cluster
	ctx context.Context
}

const replicaTestRegisters = 12

func newReplicaTest(t *testing.T, cfg testcluster.Config) replicaTest {
	slow.Skip(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return replicaTest{testcluster.Start(t, cfg), ctx}
}

func (c replicaTest) write(value string) {
	for i := range uint64(replicaTestRegisters) {
		testcluster.Must[message.Tag](c.T)(c.Heap().WriteRegister(c.ctx, i, []byte(value)))
	}
}

func (c replicaTest) expect(value string) {
	c.T.Helper()
	for i := range uint64(replicaTestRegisters) {
		if got, err := c.Heap().ReadRegister(c.ctx, i); err != nil || string(got.Value) != value {
			c.T.Fatalf("register %d is %q, %v; want %q", i, got.Value, err, value)
		}
	}
}

// set changes the number of replicas, and checks the first status that is healthy again.
func (c replicaTest) set(n int) {
	c.T.Helper()
	heap := c.Heap()
	if err := heap.SetReplicas(c.ctx, n); err != nil {
		c.T.Fatal(err)
	}
	for ; ; time.Sleep(300 * time.Millisecond) {
		if r := testcluster.Must[health.Report](c.T)(heap.Status(c.ctx)); r.State == health.Healthy {
			if r.Cluster.Tolerates != (n-1)/2 || len(r.Companies[1].Owners) != n {
				c.T.Fatalf("with %d replicas: %+v, %+v", n, r.Cluster, r.Companies)
			}
			return
		}
	}
}

func TestChangeReplicas(t *testing.T) {
	slow.Thorough(t)
	for name, cfg := range map[string]testcluster.Config{
		"plain":  {Nodes: 5, Options: []testcluster.Option{testcluster.Companies(2)}},
		"signed": {Nodes: 7, Options: []testcluster.Option{testcluster.Companies(1), func(s *message.Settings) { s.Signed, s.RegisterReplicas = true, 4 }}},
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			c := newReplicaTest(t, cfg)
			c.write("three")
			if _, err := c.Heap().Snap(c.ctx, ""); err != nil {
				t.Fatal(err)
			}
			c.set(5)
			if all, err := c.Heap().KeptSnapshots(c.ctx); err != nil || all[0].Copies != 5 {
				t.Errorf("snapshots: %+v, %v", all, err)
			}
			c.Stop(0)
			c.Stop(1)
			c.expect("three")
			c.write("five")
			c.Start(0)
			c.Start(1)
			c.AwaitStart()
			c.set(3)
			c.expect("five")
		})
	}
}

func TestUnusedRegistersDoNotStopSnapshots(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newReplicaTest(t, testcluster.Config{Nodes: 3, Options: []testcluster.Option{func(s *message.Settings) { s.RegisterReplicas = 1 }}})
		only := testcluster.Must[registers.Placement](t)(c.Heap().RegisterPlace(c.ctx, 1)).Nodes[0]
		c.Stop(only)
		if s, err := c.Heap().Snap(c.ctx, ""); err != nil || s.Note != snapshots.UnusedRegisters {
			t.Fatalf("note %q, %v", s.Note, err)
		}
		c.Ready(c.Start(only))
		testcluster.Must[message.Tag](t)(c.Heap().WriteRegister(c.ctx, 1, []byte("x")))
		c.Stop(only)
		if _, err := c.Heap().Snap(c.ctx, ""); message.CodeOf(err) != message.Unavailable {
			t.Errorf("a snapshot without the only register: %v", err)
		}
	})
}

func TestFirstRegisterWriteNeedsNoLeader(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newReplicaTest(t, testcluster.Config{Nodes: 2, Options: []testcluster.Option{func(s *message.Settings) { s.RegisterReplicas = 1 }}})
		c.AwaitStart()
		only := testcluster.Must[registers.Placement](t)(c.Heap().RegisterPlace(c.ctx, 1)).Nodes[0]
		c.Stop(1 - only)
		testcluster.Must[message.Tag](t)(c.Nodes[only].Heap().WriteRegister(c.ctx, 1, []byte("x")))
		c.Start(1 - only)
		c.WaitDirectory("the record of the write", func(d *message.Directory) bool { return d.RegistersUsed })
	})
}

// Registers survive the loss of a host.
func TestRegistersFollowHosts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newReplicaTest(t, testcluster.Config{Nodes: 6, Options: []testcluster.Option{testcluster.Companies(1)},
			Node: func(cfg *node.Config) { cfg.Hosts = []string{"a", "a", "b", "b", "c", "c"} }})
		c.write("new")
		c.WaitDirectory("the layout", func(d *message.Directory) bool { return d.Registers.Sites != nil })
		time.Sleep(3 * time.Second) // all nodes learn of it
		c.Stop(0)
		c.Stop(1)
		c.expect("new")
		c.write("without host a")
		c.expect("without host a")
	})
}

// A read is waiting for the last follower when that is removed. The company must still be able to grow again.
func TestReplicasGrowFromOne(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newReplicaTest(t, testcluster.Config{Nodes: 3, Options: []testcluster.Option{testcluster.Companies(1)}})
		h := c.Dial(0)
		address := ok(h.Malloc(c.ctx, 8))(t).Address
		for _, n := range c.Nodes {
			far := faults.Link{Delay: 10 * time.Millisecond}
			n.SetFaults(faults.View{Links: map[message.NodeID]faults.Link{0: far, 1: far, 2: far}})
		}
		reading, stop := context.WithCancel(c.ctx)
		var wg sync.WaitGroup
		wg.Go(func() {
			for wait.Sleep(reading, time.Microsecond) {
				m := message.New(message.READ)
				m.Address, m.Size, m.Flags = address, 8, message.Confirm
				_, _ = h.RPC.Forward(reading, 1, m) // only its ReadIndex matters
			}
		})
		c.set(1)
		stop()
		wg.Wait()
		id := ok(h.Decided(c.ctx))(t).Companies[1].Owners[0].Node
		leader := c.Nodes[id]
		check(t, h.Lead(c.ctx, 0, id))
		check(t, h.SetReplicas(c.ctx, 3))
		for !ok(leader.Heap().Directory(c.ctx))(t).Companies[1].Changing() {
			time.Sleep(time.Millisecond)
		}
		learner := ok(leader.Heap().Directory(c.ctx))(t).Companies[1].Owners[1].Node
		c.Nodes[learner].SetFaults(faults.View{Links: map[message.NodeID]faults.Link{id: {Cut: true}}}) // only a heartbeat makes up for the lost reply
		time.Sleep(3 * time.Second)
		c.Nodes[learner].SetFaults(faults.View{})
		c.Wait("three voters", func() bool {
			company := ok(leader.Heap().Directory(c.ctx))(t).Companies[1]
			return len(company.Owners) == 3 && !company.Changing()
		})
	})
}
