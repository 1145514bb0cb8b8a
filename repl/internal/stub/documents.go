package stub

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func (f *Cluster) Documents(_ context.Context, ns, from string, _ int) (rows []client.DocumentRow, _ string, _ error) {
	for _, name := range slices.Sorted(maps.Keys(f.EntryIDs)) {
		if id, ok := strings.CutPrefix(name, ns+"/"); ok && id >= from {
			rows = append(rows, client.DocumentRow{ID: id})
		}
	}
	return rows, "", nil
}

// sampleEvents returns a change feed with at least one event of each kind.
func sampleEvents() []client.DocumentEvent {
	milk := client.DocumentEntry{ID: "x1", Sig: "s", Body: json.RawMessage(`{"text":"milk\u001b"}`)}
	tea := client.DocumentEntry{ID: "x3", Body: json.RawMessage(`{"text":"tea"}`)}
	document := &client.Document{ID: "a", Entries: []client.DocumentEntry{{ID: "x2"}, {ID: "x1"}, tea}}
	changes := []client.DocumentChange{
		{Kind: client.DocumentRemove, Entry: client.DocumentEntry{ID: "x2"}},
		{Kind: client.DocumentModify, Entry: milk},
		{Kind: client.DocumentMove, Entry: client.DocumentEntry{ID: "x3"}},
		{Kind: client.DocumentInsert, Index: 2, Entry: client.DocumentEntry{ID: "x4", Body: milk.Body}},
		{Kind: client.DocumentSetNext, Link: "b"},
		{Kind: client.DocumentSetHead},
	}

	return []client.DocumentEvent{
		{Kind: client.DocumentGone, Rev: 3},
		{Kind: client.DocumentWhole, Rev: 4, Hash: "5", Fresh: true, Document: document},
		{Kind: client.DocumentChanged, Rev: 5, From: 4, Hash: "6", Changes: changes},
		{Kind: client.DocumentState, SinceMS: 2100},
		{Kind: client.DocumentState, Fresh: true},
		{Kind: client.DocumentGone, Rev: 9},
	}
}

// WatchDocuments delivers one event of each kind for each document, and then waits. It fails for the namespace named "none".
func (f *Cluster) WatchDocuments(ctx context.Context, seen []client.Seen, tell func(client.DocumentEvent) error) error {
	for _, s := range seen {
		if strings.HasPrefix(s.Name, "none/") {
			return message.Errorf(message.Missing, "there is no namespace none")
		}
	}

	for _, s := range seen {
		for _, e := range sampleEvents() {
			if e.Kind != client.DocumentState {
				e.Name = s.Name
			}
			if err := tell(e); err != nil {
				return err
			}
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

func (f *Cluster) ListWatchers(_ context.Context, name string) ([]client.DocumentWatchers, error) {
	if !strings.HasSuffix(name, "groceries") {
		return nil, nil
	}
	one := message.NodeID(1)
	return []client.DocumentWatchers{{Node: &one, Watchers: 3, Rev: 812, Fresh: true}, {Watchers: 1}}, nil
}

func (f *Cluster) Document(_ context.Context, name string) (*client.Document, uint64, error) {
	ids, ok := f.EntryIDs[name]
	if !ok {
		return nil, 0, message.Errorf(message.Missing, "there is no document %s", name)
	}
	entries := format.Map(ids, func(id string) client.DocumentEntry { return client.DocumentEntry{ID: id} })
	return &client.Document{Entries: entries}, 1, nil
}

func (f *Cluster) PutDocument(
	_ context.Context, name string, d *client.Document, ifVersion uint64,
) (client.Edited, error) {
	f.record(ifVersion, "put", name, string(d.AppendJSON(nil, false)))
	return client.Edited{}, nil
}

func (f *Cluster) EditDocument(
	_ context.Context, name string, e *client.DocumentEdit, ifVersion uint64,
) (client.Edited, error) {
	for _, c := range e.Changes {
		f.record(ifVersion, "edit", name, fmt.Sprint(c.Kind, c.Index, c.Link), c.Entry.ID, string(c.Entry.Body))
	}
	return client.Edited{}, nil
}

func (f *Cluster) MakeNamespace(_ context.Context, name string, p message.Pager) (message.Table, error) {
	f.record(client.AnyVersion, "ns", name, p.Kind, string(p.Options))
	return message.Table{Name: name, Pager: &p}, nil
}
