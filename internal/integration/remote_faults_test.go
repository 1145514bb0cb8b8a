package mirror_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/fault"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
	"dmalloc/node"
)

// fleet is a cluster of several nodes.
type fleet struct {
	t     testing.TB
	cfgs  []node.Config
	peers []message.Node
	nodes []*node.Node // nil: it is dead
}

func newFleet(t testing.TB, cluster string, nodes int, pagers ...message.PagerHost) *fleet {
	s := message.Settings{Cluster: cluster, Version: 5, Nodes: nodes, Replicas: 3, Memory: 64 << 20, Acks: "majority",
		Tick: 20, Election: 10, Heartbeat: 2, RegisterReplicas: 3, LogShards: 1, Executors: 1, ReplaceAfter: 60000}
	s.Companies = ring.Companies(nodes, s.Memory)
	f := &fleet{t: t, nodes: make([]*node.Node, nodes)}
	dir := t.TempDir()
	for i := range nodes {
		f.cfgs = append(f.cfgs, node.Config{ID: message.NodeID(i), Settings: s, Hosts: make([]string, nodes), Dir: filepath.Join(dir, fmt.Sprint(i)),
			Log: slog.New(slog.DiscardHandler), Pagers: pagers})
		f.peers = append(f.peers, message.Node{ID: message.NodeID(i), Address: "127.0.0.1:0"})
		f.start(i)
	}
	t.Cleanup(func() {
		for _, n := range f.nodes {
			if n != nil {
				n.Close()
			}
		}
	})
	f.tell()
	for i := range f.nodes {
		f.ready(i)
	}
	return f
}

func (f *fleet) start(i int) {
	f.t.Helper()
	var err error
	if f.cfgs[i].Listener, err = net.Listen("tcp", f.peers[i].Address); err != nil {
		f.t.Fatal(err)
	}
	f.peers[i].Address = f.cfgs[i].Listener.Addr().String()
	if f.nodes[i], err = node.Start(f.cfgs[i]); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fleet) tell() {
	for _, n := range f.nodes {
		if n != nil {
			n.SetPeers(f.peers, nil)
		}
	}
}

func (f *fleet) ready(i int) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	if err := f.nodes[i].Ready(ctx); err != nil {
		f.t.Fatal(err)
	}
}

// other is a node that lives, and not i.
func (f *fleet) other(i int) *site {
	for j, n := range f.nodes {
		if n != nil && j != i {
			return &site{t: f.t, n: n}
		}
	}
	f.t.Fatal("no node lives")
	return nil
}

// leader is the node that leads the company of a document.
func (f *fleet) leader(name string) int {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), 40*time.Second)
	defer cancel()
	for {
		heap := f.other(-1).n.Heap()
		in, err := heap.ForNodes.MirrorPlace(ctx, name)
		if err != nil {
			f.t.Fatal(err)
		}
		all, err := heap.Companies(ctx)
		for _, c := range all {
			if c.ID == in && c.Leader != nil && f.nodes[*c.Leader] != nil {
				return int(*c.Leader)
			}
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			f.t.Fatalf("nobody leads company %s: %v", in, err)
		}
	}
}

// cut cuts a node off from the others, or heals all links: -1.
func (f *fleet) cut(i int) {
	for j, n := range f.nodes {
		v := fault.View{Links: map[message.NodeID]fault.Link{}}
		for k := range f.nodes {
			if j != k && (j == i || k == i) {
				v.Links[message.NodeID(k)] = fault.Link{Cut: true}
			}
		}
		if n != nil {
			n.SetFaults(v)
		}
	}
}

// A site of three nodes and its headquarters edit the same documents, while the node that sends them is cut off from the others, and dies, and headquarters
// cannot be reached. Both become equal, and have each entry once. MIRROR1, MIRROR2
func TestRemoteFaults(t *testing.T) {
	slow.Skip(t)
	hq := newSite(t, "00000000000000a1")
	if _, err := hq.n.Heap().MakeNamespace(t.Context(), "shop", message.Pager{}); err != nil {
		t.Fatal(err)
	}
	f := newFleet(t, "00000000000000b2", 3, message.PagerHost{Address: hq.http})
	remote := message.Pager{Kind: "remote", Options: message.JSON(client.Remote{URL: "http://" + hq.http})}
	if _, err := f.other(-1).n.Heap().MakeNamespace(t.Context(), "shop", remote); err != nil {
		t.Fatal(err)
	}
	const list = "shop/list"
	var here, there []string // entries that were added
	add := func(s *site, id string) {
		t.Helper()
		s.add(list, id)
		if s == hq {
			there = append(there, id)
		} else {
			here = append(here, id)
		}
	}
	same := func(at *site) {
		t.Helper()
		want := strings.Join(append(slices.Clone(here), there...), " ")
		hq.shows(list, want)
		at.shows(list, want)
	}
	add(hq, "hq1")
	add(f.other(-1), "site1")
	same(f.other(-1))

	first := f.leader(list)
	f.cut(first) // it goes on to send for a while, and so does the next leader
	add(f.other(first), "cut")
	add(hq, "hq2")
	same(f.other(first))
	f.cut(-1)
	add(f.other(-1), "healed")

	second := f.leader(list)
	hq.stop()
	add(f.other(-1), "alone")
	f.nodes[second].Close()
	f.nodes[second] = nil
	add(f.other(-1), "orphan")
	hq.start()
	add(hq, "hq3")
	same(f.other(-1))

	f.start(second)
	f.tell()
	f.ready(second)
	add(f.other(-1), "last")
	same(&site{t: t, n: f.nodes[second]})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	one, _, err := hq.n.Heap().Document(ctx, list)
	two, _, err2 := f.nodes[second].Heap().Document(ctx, list)
	if err := cmp.Or(err, err2); err != nil {
		t.Fatal(err)
	}
	if len(one.Entries) != len(here)+len(there) || client.DocumentHash(one) != client.DocumentHash(two) {
		t.Errorf("headquarters have %v, the site has %v", one.Entries, two.Entries)
	}
}
