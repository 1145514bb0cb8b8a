package drill

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// fakeDocStore holds the documents of a fakeCluster. All clients share it.
type fakeDocStore struct {
	docs       map[string]*fakeDocument
	bug        string // the injected bug, if any
	chances    int    // how often the bug could have triggered
	forgotten  string // the edit that is hidden from watchers
	namespaces int
}

// triggers reports whether the named bug occurs now. It counts instead of drawing, because a generator that many goroutines share
// might never hit a rare opportunity. The cluster's mutex is held.
func (d *fakeDocStore) triggers(mistake string) bool {
	if d.bug != mistake {
		return false
	}
	d.chances++
	return d.chances%5 == 0
}

type fakeDocument struct {
	version uint64
	stored  []byte
	removed string // the id of the entry that was removed last
}

// fakeDocClient is one client of a fakeDocStore.
type fakeDocClient struct {
	*fakeDocStore
	h *fakeHeap
}

func (d fakeDocClient) MakeNamespace(context.Context, string, message.Pager) (message.Table, error) {
	d.namespaces++
	return message.Table{}, nil
}

func (d fakeDocClient) DropNamespace(context.Context, string) error {
	d.namespaces--
	return nil
}

func (d fakeDocClient) Document(ctx context.Context, name string) (is *client.Document, rev uint64, err error) {
	err = d.h.act(ctx, func() error {
		s, err := document.ParseStored(d.docs[name].stored)
		is, rev = &s.Document, d.docs[name].version
		return err
	})
	return is, rev, err
}

func (d fakeDocClient) EditDocument(ctx context.Context, name string, e *client.DocumentEdit, _ uint64) (done client.Edited, err error) {
	err = d.h.act(ctx, func() error {
		x := d.docs[name]
		if x == nil {
			x = &fakeDocument{}
			d.docs[name] = x
		}
		asked := *e
		asked.Of, asked.ID = name, cmp.Or(e.ID, "first")
		if len(e.Changes) > 0 && d.triggers("drops an edit") {
			return nil
		}
		if x.removed != "" && d.triggers("brings an entry back") {
			asked.Changes = append(slices.Clone(e.Changes), client.DocumentChange{Kind: client.DocumentInsert, Entry: client.DocumentEntry{ID: x.removed, Sig: "back"}})
		}
		for _, c := range e.Changes {
			if c.Kind == client.DocumentRemove {
				x.removed = c.Entry.ID
			}
		}
		if d.forgotten == "" && e.ID != "" && d.triggers("forgets an edit") {
			d.forgotten = e.ID
		}
		next, report, err := document.Merge(x.stored, x.version, document.AppendEdit(nil, &asked))
		if err != nil {
			return err
		}
		if next != nil {
			x.version++
			x.stored = next
		}
		r, err := document.ParseReport(report, &asked)
		done.Repeated = err == nil && r.Repeated
		return err
	})
	return done, err
}

// WatchDocuments polls, and reports each changed document in full, with the IDs of its new edits.
func (d fakeDocClient) WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error {
	told, named := map[string]uint64{}, map[string]bool{}
	for wait.Sleep(ctx, 5*time.Millisecond) {
		var events []client.DocumentEvent
		d.h.w.mu.Lock()
		for _, s := range seen {
			x := d.docs[s.Name]
			if x.version == told[s.Name] || d.bug == "omits the final state" && x.version > 20 {
				continue
			}
			is, err := document.ParseStored(x.stored)
			if err != nil {
				return err
			}
			e := client.DocumentEvent{Name: s.Name, Kind: client.DocumentWhole, Rev: x.version, Hash: client.DocumentHash(&is.Document), Edits: is.Edits()}
			e.Edits = slices.DeleteFunc(e.Edits, func(id string) bool { return named[id] || id == d.forgotten })
			for _, id := range e.Edits {
				named[id] = true
			}
			if told[s.Name] > 1 && d.triggers("reports an older revision") {
				e.Rev = told[s.Name] - 1
			}
			told[s.Name] = x.version
			events = append(events, e)
		}
		d.h.w.mu.Unlock()
		for _, e := range events {
			if err := f(e); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// The drill detects edits that are lost, applied twice or missing from a change feed, and revisions that go backward.
func TestDocumentWorkloadFindsBrokenEditsAndFeeds(t *testing.T) {
	slow.Skip(t)
	for _, c := range []struct{ wrong, check string }{{"", ""}, {"drops an edit", history.Lost}, {"brings an entry back", history.Twice}, {"omits the final state", history.Lost}, {"reports an older revision", history.Stale}, {"forgets an edit", history.Lost}} {
		synctest.Test(t, func(t *testing.T) {
			w := newFakeCluster(5, correct)
			cluster, cfg := w.cluster(), testConfig()
			all := &fakeDocStore{docs: map[string]*fakeDocument{}, bug: c.wrong}
			cluster.Documents = func(h Heap) Documents { return fakeDocClient{all, h.(*fakeHeap)} }
			res, err := Run(t.Context(), cluster, cfg, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%q: %+v %v", c.wrong, *res.Documents, res.Findings[:min(3, len(res.Findings))])
			if c.wrong != "" {
				if !slices.ContainsFunc(res.Findings, func(f history.Finding) bool { return f.Check == c.check }) {
					t.Errorf("%q: %s", c.wrong, res.Story())
				}
				return
			}
			if !res.OK() || res.Documents.Edits < 200 || res.Documents.Events < 500 || !strings.Contains(res.Story(), "received every edit") {
				t.Error(res.Story())
			}
			if all.namespaces != 0 {
				t.Errorf("%d namespaces are left", all.namespaces)
			}
		})
	}
}
