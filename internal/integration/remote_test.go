package mirror_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/server/mirror"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
	"dmalloc/node"
)

// site is a cluster of one node.
type site struct {
	t       testing.TB
	cfg     node.Config
	n       *node.Node
	message string // address
	http    string
}

func newSite(t testing.TB, cluster string, pagers ...message.PagerHost) *site {
	s := message.Settings{Cluster: cluster, Version: 5, Nodes: 1, Replicas: 1, Memory: 64 << 20, Acks: "majority",
		Tick: 20, Election: 10, Heartbeat: 2, RegisterReplicas: 1, LogShards: 1, Executors: 1, ReplaceAfter: 60000}
	s.Companies = ring.Companies(1, s.Memory)
	log := slog.New(slog.DiscardHandler)
	if os.Getenv("DMALLOC_LOG") != "" {
		log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	x := &site{t: t, message: "127.0.0.1:0", http: "127.0.0.1:0", cfg: node.Config{Settings: s, Hosts: make([]string, 1), Dir: filepath.Join(t.TempDir(), "node"), Log: log, Pagers: pagers}}
	x.start()
	t.Cleanup(x.stop)
	return x
}

func (x *site) start() {
	x.t.Helper()
	var err error
	if x.cfg.Listener, err = net.Listen("tcp", x.message); err != nil {
		x.t.Fatal(err)
	}
	if x.cfg.HTTP, err = net.Listen("tcp", x.http); err != nil {
		x.t.Fatal(err)
	}
	x.message, x.http = x.cfg.Listener.Addr().String(), x.cfg.HTTP.Addr().String()
	if x.n, err = node.Start(x.cfg); err != nil {
		x.t.Fatal(err)
	}
	x.n.SetPeers([]message.Node{{Address: x.message, HTTP: x.http}}, nil)
	ctx, cancel := context.WithTimeout(x.t.Context(), time.Minute)
	defer cancel()
	if err := x.n.Ready(ctx); err != nil {
		x.t.Fatal(err)
	}
}

func (x *site) stop() {
	if x.n != nil {
		x.n.Close()
		x.n = nil
	}
}

func (x *site) add(name, id string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 20*time.Second)
	defer cancel()
	e := client.DocumentEntry{ID: id, Body: json.RawMessage(`{"text":"` + id + `"}`)}
	if _, err := x.n.Heap().EditDocument(ctx, name, &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Index: 99, Entry: e}}}, client.AnyVersion); err != nil {
		x.t.Fatal(err)
	}
}

func (x *site) set(name, id, text string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 20*time.Second)
	defer cancel()
	d, rev, err := x.n.Heap().Document(ctx, name)
	if err != nil {
		x.t.Fatal(err)
	}
	next := d.Edit(client.DocumentEntry{ID: id, Sig: client.NewDocumentID(), Body: message.JSON(map[string]string{"text": text})})
	if _, err := x.n.Heap().EditDocument(ctx, name, &client.DocumentEdit{Rev: rev, Changes: client.DocumentChanges(d, next)}, client.AnyVersion); err != nil {
		x.t.Fatal(err)
	}
}

// lost waits until it is kept, once, what edits of a document have replaced.
func (x *site) lost(name, text string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 20*time.Second)
	defer cancel()
	name = strings.Replace(name, "/", mirror.LostIn+"/", 1)
	for {
		d, _, err := x.n.Heap().Document(ctx, name)
		if err == nil && len(d.Entries) == 1 && strings.Contains(string(d.Entries[0].Body), `"text":"`+text+`"`) {
			return
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			x.t.Fatalf("%s has %+v and not %q: %v", name, d, text, err)
		}
	}
}

// shows waits until a document has entries, in any order; "" until it is gone.
func (x *site) shows(name, want string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 40*time.Second)
	defer cancel()
	got := ""
	err := x.n.Heap().WatchDocuments(ctx, []client.Seen{{Name: name}}, func(client.DocumentEvent) error {
		d, _, err := x.n.Heap().Document(ctx, name)
		if err != nil && message.CodeOf(err) != message.Missing {
			return err
		}
		has, wants := map[string]bool{}, strings.Fields(want)
		if d != nil {
			for _, e := range d.Entries {
				has[e.ID] = true
			}
		}
		got = fmt.Sprint(has)
		for _, id := range wants {
			if !has[id] {
				return nil
			}
		}
		if len(has) != len(wants) || (d == nil) != (want == "") {
			return nil
		}
		return errFound
	})
	if err != errFound {
		x.t.Fatalf("%s has %s, and not %q: %v", name, got, want, err)
	}
}

// waits waits until so many documents of a namespace have edits that the other side does not have.
func (x *site) waits(ns string, want int) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 20*time.Second)
	defer cancel()
	for {
		n, err := x.n.Heap().Unsent(ctx, ns)
		if n == want && err == nil {
			return
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			x.t.Fatalf("%d documents wait, not %d: %v", n, want, err)
		}
	}
}

// seeks watches a document that nobody has made, until the other side is asked for it: V40.
func (x *site) seeks(name string, at *site, there string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 40*time.Second)
	defer cancel()
	w, err := x.n.Heap().OpenDocuments(ctx, []client.Seen{{Name: name}})
	if err != nil {
		x.t.Fatal(err)
	}
	defer w.Close()
	for !slices.ContainsFunc(at.n.Heap().Watched(), func(w message.Watched) bool { return w.Name == there }) {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			x.t.Fatalf("nobody asks for %s: %+v", there, at.n.Heap().Watched())
		}
	}
	at.add(there, "first")
	x.shows(name, "first")
}

var errFound = message.Errorf(message.Done, "it is as it should be")

// A site and its headquarters edit the same documents. The line is down for a time: both go on, and become equal. MIRROR1, MIRROR2, MIRROR4, DOC10
func TestRemote(t *testing.T) {
	slow.Skip(t)
	hq := newSite(t, "00000000000000a1")
	if _, err := hq.n.Heap().MakeNamespace(t.Context(), "todo", message.Pager{}); err != nil {
		t.Fatal(err)
	}
	hq.add("todo/groceries", "milk")
	s := newSite(t, "00000000000000b2", message.PagerHost{Address: hq.http})
	remote := message.Pager{Kind: "remote", Options: message.JSON(client.Remote{URL: "http://" + hq.http, Namespace: "todo"})}
	if _, err := s.n.Heap().MakeNamespace(t.Context(), "shop", message.Pager{Kind: "remote", Options: message.JSON(client.Remote{URL: "http://127.0.0.1:1"})}); message.CodeOf(err) != message.Forbidden {
		t.Errorf("a host that was not named: %v", err)
	}
	if _, err := s.n.Heap().MakeNamespace(t.Context(), "shop", remote); err != nil {
		t.Fatal(err)
	}
	s.shows("shop/groceries", "milk")
	s.seeks("shop/soon", hq, "todo/soon")
	s.add("shop/groceries", "bread")
	s.add("shop/new", "one")
	hq.shows("todo/groceries", "milk bread")
	hq.shows("todo/new", "one")

	hq.stop()
	s.add("shop/groceries", "tea")
	s.add("shop/offline", "two")
	s.waits("shop", 2)
	s.add("shop/late", "three")
	s.set("shop/groceries", "milk", "oat milk")
	s.stop() // what was acknowledged is there afterwards
	hq.start()
	hq.add("todo/groceries", "salt")
	hq.set("todo/groceries", "milk", "soy milk")
	s.start()
	hq.shows("todo/groceries", "milk bread tea salt")
	hq.shows("todo/offline", "two")
	hq.shows("todo/late", "three")
	s.shows("shop/groceries", "milk bread tea salt")
	s.lost("shop/groceries", "soy milk")

	if err := s.n.Heap().DropDocument(t.Context(), "shop/new", client.AnyVersion); err != nil {
		t.Fatal(err)
	}
	hq.shows("todo/new", "")
	if err := hq.n.Heap().DropDocument(t.Context(), "todo/offline", client.AnyVersion); err != nil {
		t.Fatal(err)
	}
	s.shows("shop/offline", "")
	s.waits("shop", 0)
}

// A copy works with a node over HTTP as with a heap.
func TestCopyOverHTTP(t *testing.T) {
	hq := newSite(t, "00000000000000a1")
	if _, err := hq.n.Heap().MakeNamespace(t.Context(), "todo", message.Pager{}); err != nil {
		t.Fatal(err)
	}
	hq.add("todo/groceries", "milk")
	c, err := copy.Open(t.Context(), filepath.Join(t.TempDir(), "copy"), copy.HTTP([]string{"http://127.0.0.1:1", "http://" + hq.http}, ""), copy.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := c.Watch("todo/"); err != nil {
		t.Fatal(err)
	}
	if err := c.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	if err := c.Edit("todo/groceries", func(d *client.Document) *client.Document { return d.InsertID(client.DocumentEntry{ID: "bread"}) }); err != nil {
		t.Fatal(err)
	}
	if err := c.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	hq.shows("todo/groceries", "milk bread")
	if err := c.Drop("todo/groceries"); err != nil {
		t.Fatal(err)
	}
	if err := c.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	hq.shows("todo/groceries", "")
}
