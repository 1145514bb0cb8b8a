package member

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

const awaitTimeout = 60 * time.Second // generous, because no test asserts how long something takes

// inVirtualTime runs a test under testing/synctest.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(awaitTimeout) }) // memberlist's last probes end only at their timeouts
		test(t)
	})
}

// testCluster is a set of detectors on an in-memory network with fault injection.
type testCluster struct {
	t  testing.TB
	wg sync.WaitGroup

	mu             sync.Mutex // guards what follows
	nodes          map[message.NodeID]*testNode
	cut            map[[2]message.NodeID]bool
	delay          map[[2]message.NodeID]time.Duration
	frozen         map[message.NodeID]bool
	held           []envelope
	loss           float64
	external       map[message.NodeID]func(envelope) // delivers packets to nodes in other processes
	expectRefusals bool                              // the test makes nodes refuse packets, for example from unknown nodes
	sent           int
	bytes          int
	requests       map[message.NodeID]int // request frames, by sender
}

type testNode struct {
	id    message.NodeID
	m     *Members
	inbox chan envelope
	done  chan struct{}

	mu      sync.Mutex
	load    uint16
	history []Status
}

type envelope struct {
	from, to message.NodeID
	packet   []byte
}

func newTestCluster(t testing.TB, count int, edit ...func(*Config)) *testCluster {
	w := &testCluster{t: t, nodes: map[message.NodeID]*testNode{}, cut: map[[2]message.NodeID]bool{},
		delay: map[[2]message.NodeID]time.Duration{}, frozen: map[message.NodeID]bool{}, requests: map[message.NodeID]int{}, external: map[message.NodeID]func(envelope){}}
	for i := range count {
		w.start(message.NodeID(i), count, edit...)
	}
	t.Cleanup(w.close)
	return w
}

func (w *testCluster) start(id message.NodeID, count int, edit ...func(*Config)) *testNode {
	in := &testNode{id: id, inbox: make(chan envelope, 4096), done: make(chan struct{})}
	cfg := Config{Self: id, Cluster: "0123456789abcdef", Carrier: carrier{w, id}, ProbeInterval: 200 * time.Millisecond, ProbeTimeout: 70 * time.Millisecond,
		Load: func() uint16 { in.mu.Lock(); defer in.mu.Unlock(); return in.load },
		Changed: func(s Status) {
			in.mu.Lock()
			defer in.mu.Unlock()
			in.history = append(in.history, s)
		}}
	for i := range count {
		cfg.Nodes = append(cfg.Nodes, message.NodeID(i))
	}
	for _, e := range edit {
		e(&cfg)
	}
	m, err := New(cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	in.m = m
	w.mu.Lock()
	w.nodes[id] = in
	w.mu.Unlock()
	w.wg.Go(func() {
		for {
			select {
			case l := <-in.inbox:
				in.m.Receive(l.from, l.packet)
			case <-in.done:
				return
			}
		}
	})
	return in
}

// kill stops a node without notifying the others, as SIGKILL would.
func (w *testCluster) kill(id message.NodeID) {
	w.mu.Lock()
	in := w.nodes[id]
	delete(w.nodes, id)
	w.mu.Unlock()
	in.m.Close()
	close(in.done)
}

func (w *testCluster) close() {
	w.mu.Lock()
	var ids []message.NodeID
	for id, in := range w.nodes {
		ids = append(ids, id)
		if in.m.network.counts.refused.Load() > 0 && !w.expectRefusals {
			w.t.Errorf("node %d refused packets from its peers: %+v", id, in.m.Counters())
		}
	}
	w.mu.Unlock()
	for _, id := range ids {
		w.kill(id)
	}
	w.wg.Wait()
}

type carrier struct {
	w  *testCluster
	id message.NodeID
}

func (c carrier) Send(to message.NodeID, packet []byte) error {
	return c.w.send(envelope{c.id, to, packet})
}

func (w *testCluster) send(l envelope) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent++
	if l.packet[1] == kindRequest {
		w.requests[l.from]++
	}
	w.bytes += len(l.packet)
	link := [2]message.NodeID{l.from, l.to}
	if external := w.external[l.to]; external != nil {
		external(l)
		return nil
	}
	switch in := w.nodes[l.to]; {
	case w.cut[link]:
		return nil // dropped silently, as by a firewall
	case w.frozen[l.from] || w.frozen[l.to]:
		w.held = append(w.held, l)
	case in == nil:
		return errors.New("connection refused")
	case w.loss > 0 && rand.Float64() < w.loss:
	case w.delay[link] > 0:
		time.AfterFunc(w.delay[link], func() { in.put(l) })
	default:
		in.put(l)
	}
	return nil
}

func (in *testNode) put(l envelope) {
	select {
	case in.inbox <- l:
	default:
	}
}

func (w *testCluster) freeze(id message.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.frozen[id] = true
}

func (w *testCluster) thaw(id message.NodeID) {
	w.mu.Lock()
	delete(w.frozen, id)
	held := w.held
	w.held = nil
	w.mu.Unlock()
	for _, l := range held {
		w.send(l)
	}
}

func (w *testCluster) setCut(cut bool, links ...[2]message.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range links {
		w.cut[l] = cut
	}
}

// await waits until a condition holds. On timeout, it fails the test and prints every node's view.
func (w *testCluster) await(what string, ok func() bool) {
	w.t.Helper()
	for deadline := time.Now().Add(awaitTimeout); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			w.t.Fatalf("%s: not within %v\n%s", what, awaitTimeout, w.views())
		}
	}
}

func (w *testCluster) views() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var b strings.Builder
	for id, in := range w.nodes {
		fmt.Fprintf(&b, "node %d:", id)
		for _, s := range in.m.View() {
			fmt.Fprintf(&b, " %d=%s(%d)", s.Node, s.State, s.Incarnation)
		}
		fmt.Fprintf(&b, " %+v\n", in.m.Counters())
	}
	return b.String()
}

// all returns a condition that holds when every watcher sees every watched node in the given state.
func (w *testCluster) all(state State, watched []message.NodeID, watchers ...message.NodeID) func() bool {
	return func() bool {
		for _, a := range watchers {
			for _, b := range watched {
				if a != b && w.node(a).m.State(b) != state {
					return false
				}
			}
		}
		return true
	}
}

func (w *testCluster) node(id message.NodeID) *testNode {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.nodes[id]
}

func (in *testNode) saw(of message.NodeID) (states []State) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, s := range in.history {
		if s.Node == of {
			states = append(states, s.State)
		}
	}
	return states
}

func ids(from, to int) (list []message.NodeID) {
	for i := from; i < to; i++ {
		list = append(list, message.NodeID(i))
	}
	return list
}

// awaitNoGoroutines waits until the number of goroutines has dropped back to before.
func awaitNoGoroutines(t *testing.T, before int) {
	t.Helper()
	for deadline := time.Now().Add(awaitTimeout); runtime.NumGoroutine() > before; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			buf := make([]byte, 1<<16)
			t.Fatalf("%d goroutines, before there were %d\n%s", runtime.NumGoroutine(), before, buf[:runtime.Stack(buf, true)])
		}
	}
}
