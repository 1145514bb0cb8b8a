package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/server/documents/mirror"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// site is a cluster, as a client of one of its nodes sees it.
type site struct {
	*testcluster.Cluster
	t    testing.TB
	id   message.NodeID
	http string

	extraWait time.Duration // added to the time limits of shows and waits
}

// newSite starts a cluster of one node. If beside is not nil, the cluster shares its network, and may call the given hosts.
func newSite(t testing.TB, beside *site, pagers ...message.PagerHost) *site {
	return startSite(t, 1, beside, pagers)
}

func startSite(t testing.TB, nodes int, beside *site, pagers []message.PagerHost) *site {
	cfg := testcluster.Config{Nodes: nodes, HTTP: true, Node: func(c *node.Config) { c.Pagers = pagers }}
	if beside != nil {
		cfg.Network = beside.Network
	}
	c := testcluster.Start(t, cfg)
	return &site{Cluster: c, t: t, http: c.Nodes[0].Status().HTTP}
}

func (x *site) Heap() *client.Heap { return x.Nodes[x.id].Heap() }
func (x *site) start()             { x.Ready(x.Restart(x.id)) }
func (x *site) stop()              { x.Stop(x.id) }

func (x *site) add(name, id string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 20*time.Second)
	defer cancel()
	e := client.DocumentEntry{ID: id, Body: json.RawMessage(`{"text":"` + id + `"}`)}
	if _, err := x.Heap().EditDocument(ctx, name, &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Index: 99, Entry: e}}}, client.AnyVersion); err != nil {
		x.t.Fatal(err)
	}
}

func (x *site) set(name, id, text string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 20*time.Second)
	defer cancel()
	d, rev, err := x.Heap().Document(ctx, name)
	if err != nil {
		x.t.Fatal(err)
	}
	next := d.Edit(client.DocumentEntry{ID: id, Sig: client.NewDocumentID(), Body: message.JSON(map[string]string{"text": text})})
	if _, err := x.Heap().EditDocument(ctx, name, &client.DocumentEdit{Rev: rev, Changes: client.DocumentChanges(d, next)}, client.AnyVersion); err != nil {
		x.t.Fatal(err)
	}
}

// lost waits until it is kept, once, what edits of a document have replaced.
func (x *site) lost(name, text string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 20*time.Second)
	defer cancel()
	name = strings.Replace(name, "/", mirror.ConflictSuffix+"/", 1)
	for {
		d, _, err := x.Heap().Document(ctx, name)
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
	ctx, cancel := context.WithTimeout(x.t.Context(), 40*time.Second+x.extraWait)
	defer cancel()
	got := ""
	err := x.Heap().WatchDocuments(ctx, []client.Seen{{Name: name}}, func(client.DocumentEvent) error {
		d, _, err := x.Heap().Document(ctx, name)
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
	ctx, cancel := context.WithTimeout(x.t.Context(), 20*time.Second+x.extraWait)
	defer cancel()
	for {
		n, err := x.Heap().Unsent(ctx, ns)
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

// seeks watches a document that nobody has made, until the other side is asked for it.
func (x *site) seeks(name string, at *site, there string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 40*time.Second)
	defer cancel()
	w, err := x.Heap().OpenDocuments(ctx, []client.Seen{{Name: name}})
	if err != nil {
		x.t.Fatal(err)
	}
	defer w.Close()
	for !slices.ContainsFunc(at.Heap().Watched(), func(w message.Watched) bool { return w.Name == there }) {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			x.t.Fatalf("nobody asks for %s: %+v", there, at.Heap().Watched())
		}
	}
	at.add(there, "first")
	x.shows(name, "first")
}

var errFound = message.Errorf(message.Done, "it is as it should be")

// A site and its headquarters edit the same documents. The line is down for a time: both go on, and become equal. MIRROR1, MIRROR2, MIRROR4, DOC10
func TestRemote(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		hq := newSite(t, nil)
		if _, err := hq.Heap().MakeNamespace(t.Context(), "todo", message.Pager{}); err != nil {
			t.Fatal(err)
		}
		hq.add("todo/groceries", "milk")
		s := newSite(t, hq, message.PagerHost{Address: hq.http})
		remote := message.Pager{Kind: "remote", Options: message.JSON(client.Remote{URL: "http://" + hq.http, Namespace: "todo"})}
		if _, err := s.Heap().MakeNamespace(t.Context(), "shop", message.Pager{Kind: "remote", Options: message.JSON(client.Remote{URL: "http://127.0.0.1:1"})}); message.CodeOf(err) != message.Forbidden {
			t.Errorf("a host that was not named: %v", err)
		}
		if _, err := s.Heap().MakeNamespace(t.Context(), "shop", remote); err != nil {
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

		if err := s.Heap().DropDocument(t.Context(), "shop/new", client.AnyVersion); err != nil {
			t.Fatal(err)
		}
		hq.shows("todo/new", "")
		if err := hq.Heap().DropDocument(t.Context(), "todo/offline", client.AnyVersion); err != nil {
			t.Fatal(err)
		}
		s.shows("shop/offline", "")
		s.waits("shop", 0)
	})
}

// A copy works with a node over HTTP as with a heap.
func TestCopyOverHTTP(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		hq := newSite(t, nil)
		if _, err := hq.Heap().MakeNamespace(t.Context(), "todo", message.Pager{}); err != nil {
			t.Fatal(err)
		}
		hq.add("todo/groceries", "milk")
		c, err := copy.Open(t.Context(), filepath.Join(t.TempDir(), "copy"), webUpstream(hq.Cluster, "http://127.0.0.1:1", "http://"+hq.http), copy.Options{})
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
	})
}
