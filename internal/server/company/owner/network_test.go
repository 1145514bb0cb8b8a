package owner

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/message"
)

// testNetwork connects up to three hosts in one process.
type testNetwork struct {
	inboxes  [3]Inbox
	queues   [3]chan func()
	isolated [3]atomic.Bool
	latency  time.Duration // of each batch; set it before a host starts
}

func newTestNetwork(t *testing.T) *testNetwork {
	n, done := &testNetwork{}, make(chan struct{})
	var tasks sync.WaitGroup
	for i := range n.queues {
		n.queues[i] = make(chan func(), 1024)
		tasks.Go(func() {
			for {
				select {
				case deliver := <-n.queues[i]:
					time.Sleep(n.latency)
					deliver()
				case <-done:
					return
				}
			}
		})
	}
	t.Cleanup(func() { close(done); tasks.Wait() })
	return n
}

// testLink is one node's Sender in a testNetwork.
type testLink struct {
	*testNetwork
	from message.NodeID
}

func (l testLink) SendRaft(to message.NodeID, _ uint64, parts ...[]byte) error {
	payload := bytes.Join(parts, nil)
	if !l.isolated[l.from].Load() && !l.isolated[to].Load() {
		select {
		case l.queues[to] <- func() { l.inboxes[to].Batch(l.from, 1, payload) }:
		default:
		}
	}
	return nil
}

func (l testLink) SendChunk(_ context.Context, to message.NodeID, _ uint64, payload []byte) error {
	if !l.inboxes[to].Chunk(l.from, 1, payload) {
		return message.Errorf(message.Unavailable, "node %s refused a chunk", to)
	}
	return nil
}

// config returns the configuration of a node, with an election timeout of 200 ms.
func (n *testNetwork) config(id message.NodeID, dir string) Config {
	cfg := singleNodeConfig(dir)
	cfg.Node, cfg.Carrier, cfg.Inbox = id, testLink{n, id}, &n.inboxes[id]
	cfg.Settings.Tick = 20
	return cfg
}

// testOwner is a host that runs one replica of company 1.
type testOwner struct {
	*Replica
	state *seqMachine
	close func()
}

// startOwner opens a host and starts its replica. The replica's ID is the node's plus one.
func startOwner(t *testing.T, cfg Config, assignment Assignment) testOwner {
	t.Helper()
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	o := testOwner{state: &seqMachine{}, close: sync.OnceFunc(h.Close)}
	t.Cleanup(o.close)
	h.SetReplicaNodes(1, []message.Owner{{Node: 0, Replica: 1}, {Node: 1, Replica: 2}, {Node: 2, Replica: 3}})
	assignment.Company, assignment.Replica = 1, uint64(cfg.Node)+1
	if h.HasLog(1, 0, assignment.Replica) {
		assignment.Founders = nil
	}
	if o.Replica, err = h.Start(assignment, o.state); err != nil {
		t.Fatal(err)
	}
	return o
}

// founderAssignment returns the assignment of a founder in a company with the given number of nodes.
func founderAssignment(nodes int) Assignment {
	s := Assignment{Voting: true}
	for i := range nodes {
		s.Founders = append(s.Founders, message.Founder{Node: message.NodeID(i), Replica: uint64(i) + 1, Incarnation: 1})
	}
	return s
}

// has reports whether the replica has applied the write with this number.
func (o testOwner) has(seq uint64) (found bool) {
	o.View(func(Machine) {
		for _, s := range o.state.seqs {
			found = found || s == seq
		}
	})
	return found
}

// waitUntil polls a condition.
func waitUntil(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// commitAtLeader repeats a write until one of the owners acknowledges it, and returns that owner.
func commitAtLeader(t *testing.T, owners []testOwner, seq uint64, size int) (leader testOwner) {
	t.Helper()
	waitUntil(t, "a write is acknowledged", func() bool {
		for _, leader = range owners {
			if leader.Leads() && propose(leader.Replica, seq, size) == message.Done {
				return true
			}
		}
		return false
	})
	return leader
}
