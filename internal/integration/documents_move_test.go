package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// mover is a cluster of three companies whose namespaces a test moves.
type mover struct {
	*testcluster.Cluster
	heap *client.Heap
}

func (m mover) directory(ctx context.Context, t *testing.T) *message.Directory {
	return testcluster.Must[*message.Directory](t)(m.heap.Decided(ctx))
}

func (m mover) table(ctx context.Context, t *testing.T, ns string) *message.Table {
	return m.directory(ctx, t).Table(ns)
}

// moveAll moves a whole namespace into one company, through another client than the one that uses it.
func (m mover) moveAll(ctx context.Context, t *testing.T, ns string, to message.CompanyID) {
	t.Helper()
	slots := make([]int, m.table(ctx, t, ns).SlotCount())
	for i := range slots {
		slots[i] = i
	}
	if err := m.Heap().MoveSlots(ctx, ns, slots, to); err != nil {
		t.Fatal(err)
	}
}

// fill creates a namespace with 12 documents, and returns their revs.
func (m mover) fill(ctx context.Context, t *testing.T, ns string, p message.Pager) map[string]uint64 {
	testcluster.Must[message.Table](t)(m.heap.MakeNamespace(ctx, ns, p))
	revs := map[string]uint64{}
	for _, name := range documentNames(ns, 12) {
		revs[name] = fixture.SetEntry(ctx, t, m.heap, name, "x", "first").Rev
	}
	return revs
}

// expect checks that a namespace lists 12 documents, and that each has a text.
func (m mover) expect(ctx context.Context, t *testing.T, ns, text string) {
	t.Helper()
	if rows, _, err := m.heap.Documents(ctx, ns, "", 100); err != nil || len(rows) != 12 {
		t.Fatalf("%d documents, %v", len(rows), err)
	}
	for _, name := range documentNames(ns, 12) {
		if d, _, err := m.heap.Document(ctx, name); err != nil || fixture.Texts(d) != text {
			t.Fatalf("%s: %v, %v; want %s", name, d, err, text)
		}
	}
}

func TestNamespacesMove(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name string
		run  func(m mover, ctx context.Context, t *testing.T, ns string)
	}{
		{"cluster", mover.testWatchers}, {"live", mover.testWatchers}, {"readonly", mover.testReadOnly}, {"mirrored", mover.testMirror},
		{"recreated", mover.testRecreated}, {"abandoned", mover.testAbandoned}, {"restored", mover.testSnapshots}, {"stale", mover.testStalePlan},
	} {
		testcluster.Subtest(t, test.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			c := testcluster.New(t, 1, testcluster.Companies(3))
			test.run(mover{c, c.Dial(0).Heap}, ctx, t, test.name)
		})
	}
}

// No edit is lost, and watchers see no removal. They also see a document that is created after its slot has moved.
func (m mover) testWatchers(ctx context.Context, t *testing.T, pager string) {
	testcluster.Must[message.Table](t)(m.heap.MakeNamespace(ctx, pager, message.Pager{Kind: pager}))
	names := documentNames(pager, 16)
	e := startEditors(ctx, t, m.heap, names[:8])
	w := fixture.NewWatcher(ctx, t, m.heap, names...)
	w.Until(ctx, "the first states", func() bool { return len(w.Docs) == len(names) })
	for _, to := range []message.CompanyID{1, 3, 2} {
		m.moveAll(ctx, t, pager, to)
	}
	for _, name := range names[8:] {
		fixture.SetEntry(ctx, t, m.heap, name, "x", "new")
		w.Until(ctx, name, func() bool { return w.Docs[name] != nil })
	}
	e.check(ctx, w, names[:8])
	w.Until(ctx, "no removal and no loss", func() bool { return w.Events[client.DocumentGone] == 8 && w.Events[client.DocumentRolledBack] == 0 })
}

func (m mover) testReadOnly(ctx context.Context, t *testing.T, ns string) {
	m.fill(ctx, t, ns, message.Pager{})
	testcluster.Must[message.Table](t)(m.heap.MakeNamespace(ctx, ns, message.Pager{Kind: "readonly"}))
	m.moveAll(ctx, t, ns, 2)
	m.expect(ctx, t, ns, "first")
	if _, err := m.heap.EditDocument(ctx, ns+"/0", fixture.Insertion("", "no"), client.AnyVersion); message.CodeOf(err) != message.Forbidden {
		t.Errorf("an edit of a moved read-only document: %v", err)
	}
	m.fill(ctx, t, ns, message.Pager{})
}

// Edits that the other side lacks move with their notes, and the new company's mirror sends them.
func (m mover) testMirror(ctx context.Context, t *testing.T, ns string) {
	unsent := func(want int) {
		m.Wait(fmt.Sprint(want, " unsent documents"), func() bool { return testcluster.Must[int](t)(m.heap.Unsent(ctx, ns)) == want })
	}
	m.fill(ctx, t, ns, message.Pager{Kind: "sim", Options: json.RawMessage(`{"loss":"100%"}`)})
	unsent(12)
	m.moveAll(ctx, t, ns, 3)
	unsent(12)
	testcluster.Must[message.Table](t)(m.heap.MakeNamespace(ctx, ns, message.Pager{Kind: "sim"}))
	unsent(0)
	m.expect(ctx, t, ns+"-far", "first")
	m.moveAll(ctx, t, ns, 1)
	names := documentNames(ns, 12)
	w := fixture.NewWatcher(ctx, t, m.heap, names...)
	for i, name := range names {
		fixture.SetEntry(ctx, t, m.heap, fmt.Sprint(ns, "-far/", i), "x", "second")
		w.Until(ctx, name, func() bool { return w.Docs[name] != nil && fixture.Texts(w.Docs[name]) == "second" })
	}
}

// DIRECTORY16
func (m mover) testRecreated(ctx context.Context, t *testing.T, ns string) {
	m.fill(ctx, t, ns, message.Pager{})
	m.moveAll(ctx, t, ns, 3)
	testcluster.Must[message.Table](t)(m.heap.MakeNamespace(ctx, ns, message.Pager{Kind: message.PagerLive})) // its versions run far ahead
	before := m.fill(ctx, t, ns, message.Pager{Kind: message.PagerLive})
	if err := m.heap.DropNamespace(ctx, ns); err != nil {
		t.Fatal(err)
	}
	for name, rev := range m.fill(ctx, t, ns, message.Pager{}) {
		if rev <= before[name] {
			t.Errorf("%s has rev %d after %d", name, rev, before[name])
		}
	}
}

// The nodes finish a move whose mover has died.
func (m mover) testAbandoned(ctx context.Context, t *testing.T, ns string) {
	m.fill(ctx, t, ns, message.Pager{})
	for _, bad := range [][2]int{{-1, 1}, {258, 1}, {0, 0}, {0, 4}} {
		if err := m.heap.MoveSlots(ctx, ns, bad[:1], message.CompanyID(bad[1])); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("slot %d to company %d: %v", bad[0], bad[1], err)
		}
	}
	if err := m.begin(ctx, m.directory(ctx, t), ns); err != nil {
		t.Fatal(err)
	}
	m.Wait("the end of the move", func() bool { return m.table(ctx, t, ns).SlotsOf(1) == nil })
	m.expect(ctx, t, ns, "first")
}

// A snapshot from before, during or after a move has the same documents, and each can be restored.
func (m mover) testSnapshots(ctx context.Context, t *testing.T, ns string) {
	m.fill(ctx, t, ns, message.Pager{})
	var all []*client.Past
	snap := func() {
		s := testcluster.Must[client.CreatedSnapshot](t)(m.heap.Snap(ctx, ""))
		all = append(all, testcluster.Must[*client.Past](t)(m.heap.Past(ctx, s.ID)))
	}
	snap()
	if err := m.begin(ctx, m.directory(ctx, t), ns); err != nil {
		t.Fatal(err)
	}
	snap()
	m.moveAll(ctx, t, ns, 3)
	snap()
	for _, p := range all {
		m.expect(client.WithPast(ctx, p), t, ns, "first")
		for change, err := range all[0].Diff(p) {
			if err != nil || change.Name == ns {
				t.Errorf("a move is reported as %+v, %v", change, err)
			}
		}
	}
	for _, p := range all[:2] {
		last := fixture.SetEntry(ctx, t, m.heap, ns+"/0", "x", "second").Rev
		testcluster.Must[client.Restored](t)(m.heap.Restore(ctx, p.ID.String()))
		m.expect(ctx, t, ns, "first")
		m.moveAll(ctx, t, ns, 3)
		if _, rev, err := m.heap.Document(ctx, ns+"/0"); err != nil || rev <= last {
			t.Errorf("rev %d after %d, %v", rev, last, err)
		}
	}
}

// A recovery takes a company back to before its documents moved away. The nodes notice that, and remove its stale copies.
func TestRecoveryAfterMove(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		m := mover{c, c.Nodes[4].Heap()}
		m.fill(ctx, t, "todo", message.Pager{})
		m.moveAll(ctx, t, "todo", 1) // which nodes 0, 1 and 2 own
		const inFirst = "select count(*) from documents where company = 1"
		c.WaitRows(c.Nodes[0], inFirst, "[[12]]")
		c.Stop(0)
		m.moveAll(ctx, t, "todo", 4)
		for _, name := range documentNames("todo", 12) {
			fixture.SetEntry(ctx, t, m.heap, name, "x", "second")
		}
		c.Stop(1)
		c.Stop(2)
		c.Start(0)
		c.Wait("the recovery", func() bool { return second(m.heap.Recover(ctx, 1, true)) == nil })
		c.Start(1)
		c.Start(2)
		c.Wait("the repair", func() bool {
			rows, _, err := m.heap.Documents(ctx, "todo", "", 100)
			return err == nil && len(rows) == 12
		})
		c.WaitRows(c.Nodes[0], inFirst, "[[0]]")
		m.expect(ctx, t, "todo", "second")
	})
}

// begin records a move of all slots of company 1 to company 2, as planned with the directory d.
func (m mover) begin(ctx context.Context, d *message.Directory, ns string) error {
	x := d.Table(ns)
	return kv.BeginMove(ctx, m.Heap().Store, d, x, x.SlotsOf(1), 2)
}

// A move is refused if another namespace has begun one since it was planned, or if it is repeated after a lost reply.
func (m mover) testStalePlan(ctx context.Context, t *testing.T, ns string) {
	m.fill(ctx, t, ns, message.Pager{})
	m.fill(ctx, t, ns+"-other", message.Pager{})
	planned := m.directory(ctx, t)
	if err := m.begin(ctx, planned, ns); err != nil {
		t.Fatal(err)
	}
	for name, moves := range map[string]uint64{ns: 1, ns + "-other": 0} {
		if err := m.begin(ctx, planned, name); message.CodeOf(err) != message.Stale {
			t.Errorf("a move of %s with the old plan: %v; want Stale", name, err)
		}
		if got := m.table(ctx, t, name).Moves; got != moves {
			t.Errorf("%s has begun %d moves; want %d", name, got, moves)
		}
	}
}

// Documents that leave a recovered company take versions of its generation along. The mover must not take those for the generation of
// the company that they have arrived in.
func TestLiveNamespaceMovesAfterARecovery(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5, testcluster.Companies(3))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c.Kill(1, 2)
		for _, broken := range []message.CompanyID{1, 2} {
			c.Wait("the recovery", func() bool { _, err := c.Heap().Recover(ctx, broken, true); return err == nil })
		}
		m := mover{c, c.Dial(0).Heap}
		m.fill(ctx, t, "cursors", message.Pager{Kind: message.PagerLive})
		for _, to := range []message.CompanyID{1, 3, 2} {
			m.moveAll(ctx, t, "cursors", to)
			m.expect(ctx, t, "cursors", "first")
		}
	})
}
