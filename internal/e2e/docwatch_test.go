//go:build long

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/message"
)

// documentWatcher maintains copies of documents from watch events, and fails the test if a revision does not increase.
type documentWatcher struct {
	t    *testing.T
	name string

	mu     sync.Mutex // guards what follows
	docs   map[string]*client.Document
	revs   map[string]uint64
	events map[string]int
}

func newOnlooker(t *testing.T, name string) *documentWatcher {
	return &documentWatcher{t: t, name: name, docs: map[string]*client.Document{}, revs: map[string]uint64{}, events: map[string]int{}}
}

func (o *documentWatcher) hear(e client.DocumentEvent) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.events[e.Kind]++
	was := o.revs[e.Name]
	switch e.Kind {
	case client.DocumentState:
		return nil
	case client.DocumentGone:
		o.docs[e.Name] = nil
	case client.DocumentWhole:
		o.docs[e.Name] = e.Document
	case client.DocumentChanged:
		if e.From != was {
			o.t.Errorf("%s: changes of %s at %d come to who has %d", o.name, e.Name, e.From, was)
		}
		o.docs[e.Name] = client.ReplayDocument(o.docs[e.Name], e.Changes)
	}
	d := o.docs[e.Name]
	if e.Rev < was || e.Rev == was && (e.Kind == client.DocumentWhole || e.Kind == client.DocumentChanged) || d != nil && client.DocumentHash(d) != e.Hash {
		o.t.Errorf("%s: %s of %s at %d with hash %s comes after %d", o.name, e.Kind, e.Name, e.Rev, e.Hash, was)
	}
	o.revs[e.Name] = e.Rev
	return nil
}

// has says whether the copy of a document has a hash; empty: it is not there.
func (o *documentWatcher) has(name, hash string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	d := o.docs[name]
	return hash == "" && d == nil || d != nil && client.DocumentHash(d) == hash
}

// stream reads events over HTTP until the stream ends, and then resumes at the next node from the state that it has. For a deleted
// document, that is only the revision.
func (o *documentWatcher) stream(ctx context.Context, names, nodes []string) {
	for n := 0; ctx.Err() == nil; n++ {
		seen := make([]client.Seen, len(names))
		o.mu.Lock()
		for i, name := range names {
			seen[i] = client.Seen{Name: name, Rev: o.revs[name]}
			if d := o.docs[name]; d != nil {
				seen[i].Hash = client.DocumentHash(d)
			}
		}
		o.mu.Unlock()
		_ = copy.HTTP([]string{"http://" + nodes[n%len(nodes)]}, "").WatchDocuments(ctx, seen, o.hear)
	}
}

// Documents are edited at several nodes while nodes are killed, frozen and cut off, and while the heap is restored
// from a snapshot. Every watcher, at any node, sees increasing revisions and converges on the final state.
func TestWatchDocumentsThroughFaults(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "5")
	l.must("ns add todo")
	var names, addresses []string
	for i := range 20 {
		names = append(names, fmt.Sprintf("todo/d%d", i))
	}
	seen := make([]client.Seen, len(names))
	for i, name := range names {
		seen[i].Name = name
	}
	for _, n := range l.must("nodes").Nodes {
		addresses = append(addresses, n.HTTP)
	}
	watching, leave := context.WithCancel(t.Context())
	writing, stop := context.WithCancel(t.Context())
	var watchers, writers sync.WaitGroup
	var all []*documentWatcher
	heaps := make([]*client.Heap, 5)
	for node := range heaps {
		heaps[node] = l.dial(node)
		o, s := newOnlooker(t, fmt.Sprint("client of node ", node)), newOnlooker(t, fmt.Sprint("stream of node ", node))
		all = append(all, o, s)
		watchers.Go(func() {
			if err := heaps[node].WatchDocuments(watching, seen, o.hear); !errors.Is(err, context.Canceled) {
				t.Errorf("%s: %v", o.name, err)
			}
		})
		watchers.Go(func() { s.stream(watching, names, slices.Concat(addresses[node:], addresses[:node])) })
	}
	edits := make([]int, 3)
	for w := range edits {
		writers.Go(func() {
			for dice := rand.New(rand.NewPCG(uint64(w), 5)); writing.Err() == nil; {
				ctx, cancel := context.WithTimeout(writing, 10*time.Second)
				name, entry := names[dice.IntN(len(names))], client.DocumentEntry{ID: fmt.Sprint(dice.IntN(5)), Sig: client.NewDocumentID()}
				var err error
				switch dice.IntN(20) {
				case 0:
					err = heaps[w].DropDocument(ctx, name, client.AnyVersion)
				case 1:
					_, err = heaps[w].PutDocument(ctx, name, &client.Document{Entries: []client.DocumentEntry{entry}}, client.AnyVersion)
				default:
					_, err = heaps[w].EditDocument(ctx, name, &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Entry: entry}, {Kind: client.DocumentModify, Entry: entry}}}, client.AnyVersion)
				}
				if err == nil {
					edits[w]++
				}
				cancel()
			}
		})
	}
	for _, line := range []string{"sleep 1", "kill 3 --yes", "sleep 1", "snap", "pause 4 --yes", "sleep 2", "resume 4", "revive 3", "partition 0,1|2,3,4 --yes", "sleep 4", "heal", "sleep 1", "kill 2 --yes", "revive 2", "sleep 1"} {
		l.must(line)
	}
	agree := func(when string) {
		t.Helper()
		for _, name := range names {
			for _, o := range all {
				l.until(fmt.Sprintf("%s: %s sees %s as it is", when, o.name, name), func() bool { // an edit that nobody waits for any more may still be done
					hash := ""
					d, _, err := heaps[0].Document(within(t, 10*time.Second), name)
					if d != nil {
						hash = client.DocumentHash(d)
					}
					return (err == nil || message.CodeOf(err) == message.Missing) && o.has(name, hash)
				})
			}
		}
	}
	stop()
	writers.Wait()
	agree("after the faults")
	var snaps struct{ Snapshots []struct{ ID string } }
	l.must("snap ls")
	if err := json.Unmarshal(l.out.Bytes(), &snaps); err != nil || len(snaps.Snapshots) == 0 {
		t.Fatalf("%s %v", l.out.Text(), err)
	}
	l.must("snap restore " + snaps.Snapshots[0].ID + " --yes")
	agree("after a restore")
	leave()
	watchers.Wait()
	for _, o := range all {
		t.Logf("%s: %v", o.name, o.events)
	}
	t.Logf("edits: %v", edits)
}
