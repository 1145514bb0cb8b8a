package repl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// fakeDocuments are documents by their names. Ids that are drawn count up.
type fakeDocuments struct {
	spaces    []message.Table
	stored    map[string]fakeDocument
	rev, draw uint64
	lost      error  // what the next edit answers, although it is done
	meanwhile func() // what somebody else does between the next reading and its edit
}

type fakeDocument struct {
	bytes []byte
	rev   uint64
}

func (f *fakeDocuments) id() string {
	f.draw++
	return fmt.Sprintf("drawn%c%c%s", 'a'+f.draw%26, 'a'+f.draw/26, strings.Repeat("x", 5))
}

func (f *fakeDocuments) MakeNamespace(_ context.Context, name string, p message.Pager) (message.Table, error) {
	if !message.IsName(name) {
		return message.Table{}, message.Errorf(message.InvalidArgument, "%s is no name", message.Quote(name))
	}
	t := message.Table{Name: name, Pager: &message.Pager{Kind: cmp.Or(p.Kind, "cluster"), Options: p.Options}}
	f.spaces = append(slices.DeleteFunc(f.spaces, func(t message.Table) bool { return t.Name == name }), t)
	return t, nil
}

func (f *fakeDocuments) in(name string) error {
	ns, _, _ := strings.Cut(name, "/")
	if !slices.ContainsFunc(f.spaces, func(t message.Table) bool { return t.Name == ns }) {
		return message.Errorf(message.Missing, "there is no namespace %s", ns)
	}
	return nil
}

func (f *fakeDocuments) DropNamespace(_ context.Context, name string) error {
	if err := f.in(name); err != nil {
		return err
	}
	f.spaces = slices.DeleteFunc(f.spaces, func(t message.Table) bool { return t.Name == name })
	return nil
}

func (f *fakeDocuments) Unsent(_ context.Context, ns string) (int, error) { return len(ns) % 2, nil }

func (f *fakeDocuments) Namespaces(context.Context) ([]message.Table, error) { return f.spaces, nil }

func (f *fakeDocuments) Document(_ context.Context, name string) (*client.Document, uint64, error) {
	if err := f.in(name); err != nil {
		return nil, 0, err
	}
	x, there := f.stored[name]
	if !there {
		return nil, 0, message.Errorf(message.Missing, "there is no document %s", name)
	}
	s, err := document.ParseStored(x.bytes)
	if err != nil {
		return nil, 0, err
	}
	return &s.Document, x.rev, nil
}

func (f *fakeDocuments) keep(name string, b []byte) uint64 {
	if f.stored == nil {
		f.stored = map[string]fakeDocument{}
	}
	f.rev++
	f.stored[name] = fakeDocument{b, f.rev}
	return f.rev
}

func (f *fakeDocuments) PutDocument(ctx context.Context, name string, d *client.Document, _ uint64) (client.Edited, error) {
	was, _, err := f.Document(ctx, name)
	if err != nil && message.CodeOf(f.in(name)) == message.Missing {
		return client.Edited{}, err
	}
	d = d.Copy()
	_, d.ID, _ = strings.Cut(name, "/")
	d = document.Sign(d, was, f.id)
	b, err := document.Put(f.stored[name].bytes, d)
	if err != nil {
		return client.Edited{}, err
	}
	return client.Edited{Rev: f.keep(name, b), Hash: document.Hash(d)}, nil
}

func (f *fakeDocuments) EditDocument(_ context.Context, name string, e *client.DocumentEdit, _ uint64) (client.Edited, error) {
	if err := f.in(name); err != nil {
		return client.Edited{}, err
	}
	if other := f.meanwhile; other != nil {
		f.meanwhile = nil
		other()
	}
	x := *e
	x.ID = cmp.Or(e.ID, f.id())
	_, x.Of, _ = strings.Cut(name, "/")
	x.Changes = document.SignChanges(x.Changes, nil, f.id)
	next, report, err := document.Merge(f.stored[name].bytes, f.stored[name].rev, document.AppendEdit(nil, &x))
	if err != nil {
		return client.Edited{}, err
	}
	r, err := document.ParseReport(report, &x)
	if err != nil {
		return client.Edited{}, err
	}
	rev := f.stored[name].rev
	if next != nil {
		rev = f.keep(name, next)
	}
	lost := f.lost
	f.lost = nil
	return client.Edited{Rev: rev, Hash: r.Hash, Met: r.Met, Dropped: r.Dropped, Repeated: r.Repeated}, lost
}

func (f *fakeDocuments) DropDocument(ctx context.Context, name string, _ uint64) error {
	_, _, err := f.Document(ctx, name)
	delete(f.stored, name)
	return err
}

func (f *fakeDocuments) Documents(_ context.Context, ns, from string, most int) (rows []client.DocumentRow, next string, err error) {
	if err := f.in(ns); err != nil {
		return nil, "", err
	}
	for name, x := range f.stored {
		if in, id, _ := strings.Cut(name, "/"); in == ns && id >= from {
			rows = append(rows, client.DocumentRow{ID: id, Rev: x.rev, Size: uint64(len(x.bytes))})
		}
	}
	slices.SortFunc(rows, func(a, b client.DocumentRow) int { return strings.Compare(a.ID, b.ID) })
	if len(rows) > most {
		rows, next = rows[:most], rows[most].ID
	}
	return rows, next, nil
}
