package integration_test

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// comparer is an upstream that can confirm a listing.
type comparer interface {
	copy.Upstream
	SameDocuments(ctx context.Context, ns, from, before string, rows []client.DocumentRow) (bool, error)
}

// A copy that was closed notices every kind of change, through a Go client and over HTTP, and lists nothing if there was none.
func TestReopenedCopy(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for _, pager := range []string{"cluster", message.PagerLive} {
		testcluster.Subtest(t, pager, func(t *testing.T) {
			c := testcluster.NewAPI(t, 3, testcluster.Companies(3))
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			m, dir := mover{c.Cluster, c.Dial(0).Heap}, t.TempDir()
			ups := []comparer{m.heap, webUpstream(c.Cluster, "http://"+c.Nodes[0].Status().HTTP)}
			names := documentNames("n", 12)
			var snapshot string
			for _, step := range []struct {
				name   string
				change func()
			}{
				{"creation", func() { m.fill(ctx, t, "n", message.Pager{Kind: pager}) }},
				{"a snapshot", func() { snapshot = testcluster.Must[client.CreatedSnapshot](t)(m.heap.Snap(ctx, "")).ID }},
				{"an edit", func() { fixture.SetEntry(ctx, t, m.heap, names[3], "x", "second") }},
				{"a new document", func() { fixture.SetEntry(ctx, t, m.heap, "n/~", "x", "new") }},
				{"a deletion", func() { check(t, m.heap.DropDocument(ctx, names[4], client.AnyVersion)) }},
				{"a move", func() { m.moveAll(ctx, t, "n", 2); fixture.SetEntry(ctx, t, m.Heap(), names[5], "x", "moved") }},
				{"a restore", func() { testcluster.Must[client.Restored](t)(m.heap.Restore(ctx, snapshot)) }},
				{"a restart", func() {
					c.Stop(1)
					fixture.SetEntry(ctx, t, m.heap, names[6], "x", "meanwhile")
					c.Ready(c.Start(1))
				}},
				{"recreation", func() {
					check(t, m.heap.DropNamespace(ctx, "n"))
					testcluster.Must[message.Table](t)(m.heap.MakeNamespace(ctx, "n", message.Pager{Kind: pager}))
					fixture.SetEntry(ctx, t, m.heap, names[0], "x", "again")
				}},
			} {
				step.change()
				for i, up := range ups {
					m.expectCopy(ctx, t, step.name, filepath.Join(dir, fmt.Sprint(i)), up, append(names, "n/~"))
					m.expectSame(ctx, t, step.name, up)
				}
			}
		})
	}
}

// expectCopy syncs a copy of the namespace n, and compares it with the cluster.
func (m mover) expectCopy(ctx context.Context, t *testing.T, after, path string, up copy.Upstream, names []string) {
	t.Helper()
	c := testcluster.Must[*copy.Copy](t)(copy.Open(ctx, path, up, copy.Options{}))
	check(t, c.Watch("n/"))
	check(t, c.Sync(ctx))
	check(t, c.Close()) // so that the stream cannot repair what Sync has missed
	for _, name := range names {
		got, err := c.Document(name)
		want, _, missing := m.heap.Document(ctx, name)
		if message.CodeOf(err) != message.CodeOf(missing) || err == nil && fixture.Texts(got) != fixture.Texts(want) {
			t.Errorf("after %s, %T has %s as %v, %v; want %v, %v", after, up, name, got, err, want, missing)
		}
	}
}

// expectSame checks that an upstream confirms the listing of the namespace n, and nothing else.
func (m mover) expectSame(ctx context.Context, t *testing.T, after string, up comparer) {
	t.Helper()
	same := func(from, before string, rows []client.DocumentRow) bool {
		return testcluster.Must[bool](t)(up.SameDocuments(ctx, "n", from, before, rows))
	}
	var rows []client.DocumentRow
	m.Wait("a confirmed listing after "+after, func() bool { // a new leader may still renew the versions of live documents
		var err error
		rows, _, err = up.Documents(ctx, "n", "", 100)
		return err == nil && same("", "", rows)
	})
	last := len(rows) - 1
	if last > 1 && !same(rows[1].ID, rows[last].ID, rows[1:last]) {
		t.Errorf("after %s, %T does not confirm a part of the listing", after, up)
	}
	if same("", "", rows[:last]) || same("", "", rows[1:]) || same("", "", append(rows, client.DocumentRow{ID: "~~", Rev: 1})) {
		t.Errorf("after %s, %T confirms other documents", after, up)
	}
	if rows[last].Rev--; same("", "", rows) {
		t.Errorf("after %s, %T confirms another version", after, up)
	}
}
