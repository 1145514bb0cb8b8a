package node

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/internal/core/fault"
	"dmalloc/internal/core/ring"
	"dmalloc/message"
)

// herd is a cluster whose nodes are all in this process.
type herd struct {
	t        testing.TB
	dir      string
	settings message.Settings
	hosts    []string
	nodes    map[message.NodeID]*Node
}

func newHerd(t testing.TB, nodes, replaceAfter int, change ...func(*message.Settings)) *herd {
	s := message.Settings{Cluster: "00000000000000ab", Version: 2, Nodes: nodes, Replicas: 3, Memory: 64 << 20, Acks: "majority",
		Tick: 20, Election: 10, Heartbeat: 2, RegisterReplicas: 3, LogShards: 1, Executors: 1, ReplaceAfter: replaceAfter}
	s.Companies = ring.Companies(nodes, s.Memory)
	for _, f := range change {
		f(&s)
	}
	h := &herd{t: t, dir: t.TempDir(), settings: s, hosts: make([]string, nodes), nodes: map[message.NodeID]*Node{}}
	for id := range message.NodeID(nodes) {
		h.start(id, false)
	}
	h.tell()
	t.Cleanup(func() {
		for _, n := range h.nodes {
			n.Close()
		}
	})
	for _, n := range h.nodes {
		h.ready(n)
	}
	return h
}

func (h *herd) listen() net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		h.t.Fatal(err)
	}
	return l
}

func (h *herd) start(id message.NodeID, tell bool) *Node {
	return h.startAt(id, h.listen(), tell)
}

func (h *herd) startAt(id message.NodeID, l net.Listener, tell bool) *Node {
	n, err := Start(Config{ID: id, Settings: h.settings, Hosts: h.hosts, Dir: filepath.Join(h.dir, id.String()), Listener: l,
		Log: slog.New(slog.DiscardHandler), Peers: h.peers()})
	if err != nil {
		h.t.Fatal(err)
	}
	h.nodes[id] = n
	if tell {
		h.tell()
	}
	return n
}

func (h *herd) peers() (all []message.Node) {
	for id, n := range h.nodes {
		all = append(all, message.Node{ID: id, Address: n.cfg.Listener.Addr().String()})
	}
	return all
}

func (h *herd) tell() {
	peers := h.peers()
	for _, n := range h.nodes {
		n.SetPeers(peers, nil)
	}
}

func (h *herd) ready(n *Node) {
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	if err := n.Ready(ctx); err != nil {
		h.t.Fatalf("node %s: %v", n.cfg.ID, err)
	}
}

func (h *herd) stop(id message.NodeID) {
	h.nodes[id].Close()
	delete(h.nodes, id)
}

func (h *herd) any() *Node {
	for id := message.NodeID(0); ; id++ {
		if n := h.nodes[id]; n != nil {
			return n
		}
	}
}

// until waits for a state of the directory, as a node has it.
func (h *herd) until(what string, is func(d *message.Directory) bool) *message.Directory {
	h.t.Helper()
	deadline := time.Now().Add(60 * time.Second)
	for {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		d, err := h.any().heap.Directory(ctx)
		cancel()
		if err == nil && is(d) {
			return d
		}
		if time.Now().After(deadline) {
			h.t.Fatalf("%s did not come about: %s", what, message.JSON(d))
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (h *herd) join(key uint64) *Node {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	l := h.listen()
	id, err := h.any().heap.Admit(ctx, message.Node{Key: key, Address: l.Addr().String()})
	if err != nil {
		h.t.Fatal(err)
	}
	n := h.startAt(id, l, false) // nobody tells the others: the directory does
	h.ready(n)
	return n
}

// wait waits for what a node gets to know.
func (h *herd) wait(what string, is func() bool) {
	h.t.Helper()
	for deadline := time.Now().Add(60 * time.Second); !is(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			h.t.Fatalf("%s did not come", what)
		}
	}
}

// isolate cuts all links of a node, or heals them.
func (h *herd) isolate(id message.NodeID, cut bool) {
	own := map[message.NodeID]fault.Link{}
	for other, n := range h.nodes {
		if other != id {
			own[other] = fault.Link{Cut: cut}
			n.SetFaults(fault.View{Links: map[message.NodeID]fault.Link{id: {Cut: cut}}})
		}
	}
	h.nodes[id].SetFaults(fault.View{Links: own})
}
