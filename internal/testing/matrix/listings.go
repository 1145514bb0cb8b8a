package matrix

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// listingLimit allows a listing a few steps, each with the shell's timeout.
const listingLimit = 15 * time.Second

// listing has the JSON fields of all listings.
type listing struct {
	Error       *struct{ Code string }
	Missing     []message.CompanyID `json:"missing_companies"`
	Stale       []message.CompanyID `json:"stale_companies"`
	Allocations []message.Allocation
	Companies   []client.Company
	Snapshots   []client.KeptSnapshot
}

// list runs a listing, which must name the companies that it needs and cannot read. It may fail altogether only while the state of
// some company is uncertain, or to say that it has reached another cluster.
func (l *look) list(command string, needs func(message.CompanyID) bool) (x listing, ok bool) {
	if !l.ask(command, listingLimit, &x) {
		return x, false
	}
	all := l.recent[0].directory.Companies
	if x.Error != nil && strings.Contains(l.said, "another cluster now answers") {
		l.claim(true, false, l.recent.never(func(m *moment) bool { return m.faults[fault{kind: replaced}] }), "another cluster answers")
		return x, false
	} else if x.Error != nil && len(x.Missing) == 0 {
		l.require(slices.ContainsFunc(all, func(c message.Company) bool {
			return !l.available(c.ID) && !l.unavailable(c.ID) && !l.recent.always(func(m *moment) bool { return m.awaitsDirectory(c.ID) })
		}), "it lists nothing")
		return x, false
	}
	for _, c := range all {
		l.claim(slices.Contains(append(x.Missing, x.Stale...), c.ID), needs(c.ID) && l.unavailable(c.ID), l.available(c.ID), "it could not read company %s", c.ID)
	}
	return x, true
}

func isDirectory(c message.CompanyID) bool { return c == 0 }
func isHeap(c message.CompanyID) bool      { return c != 0 }

func (l *look) allocations() {
	x, _ := l.list("companies", isHeap)
	for _, c := range x.Companies {
		l.leads(c.ID, c.Leader)
		l.require(c.Alive <= len(c.Owners)-countOf(c.Owners, l.unreachable), "fewer owners of company %s are alive", c.ID)
	}
	x, ok := l.list("t", isHeap)
	listed := map[message.CompanyID]uint64{}
	for _, a := range x.Allocations {
		listed[a.Blocks[0].Company]++
		l.distinct(a.Blocks[0].Nodes)
	}
	for _, c := range l.recent[0].directory.Companies {
		const churn = 2 // between two samples; compareFigures is exact
		l.claim(ok && l.available(c.ID), false, l.during.always(func(m *moment) bool { return m.leader(c.ID).Count > churn*(listed[c.ID]+1) }),
			"company %s has only %d allocations", c.ID, listed[c.ID])
	}
	l.ask("sql SELECT count(*) FROM extents", listingLimit, &x) // from now on, a node updates its page table
}

func (l *look) catalogs() {
	l.list("kv tables", isDirectory)
	if x := new(listing); l.ask("name ls", listingLimit, x) {
		l.claim(x.Error != nil, l.unavailable(0), l.available(0), "the names are unavailable")
	}
	if x := new(listing); l.ask("locks", listingLimit, x) && (x.Error == nil || x.Error.Code != message.Unsupported.String()) {
		// A read that meets an expired lock waits for its removal, which is a write.
		writable := l.during.never(func(m *moment) bool { return m.leader(1).Paused })
		l.claim(x.Error != nil, l.unavailable(1), l.available(0) && l.available(1) && writable, "the locks are unavailable")
	}
	x, _ := l.list("snap ls", isDirectory)
	for _, s := range x.Snapshots {
		nodes := l.during.last().directory.Present()
		silent := countOf(nodes, func(n message.Node) bool { return l.unreachable(n.ID) })
		l.require(s.Unanswered >= silent && s.Copies <= len(nodes)-silent || len(nodes) != len(l.recent[0].directory.Present()), "%d nodes cannot have shown their copies", silent)
	}
}

func (l *look) graphs() {
	for _, kind := range []string{"cluster", "elections", "allocations"} {
		draw := func(ctx context.Context) string { return fmt.Sprint(l.heap.Graph(ctx, kind)) }
		if !l.observe("graph "+kind, 5*time.Second, draw) || !l.require(strings.Contains(l.said, "graph "), "a graph needs no majority") {
			return
		}
	}
	for _, c := range l.recent[0].directory.Companies[1:] {
		l.claim(strings.Contains(l.said, "company "+c.ID.String()+": unavailable"), l.unavailable(c.ID), l.available(c.ID), "company %s is unavailable", c.ID)
	}
}

// compareFigures compares the usage according to the leaders, `companies`, `top`, `t`, `sql` and the graph. It needs a cluster at rest.
func (r *run) compareFigures(ctx context.Context) error {
	top, err1 := r.admin.Picture(ctx)
	companies, err2 := r.admin.Companies(ctx)
	table, err3 := r.admin.Table(ctx, 0, 1<<20)
	graph, err4 := r.admin.Graph(ctx, "")
	tables, err5 := r.admin.Tables(ctx)
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		return err
	}
	now := r.truth.sample().last()
	if len(tables) != len(now.directory.Tables) { // they differ during a drop
		return fmt.Errorf("`kv tables` lists %d of %d tables", len(tables), len(now.directory.Tables))
	}
	for i := 1; i < min(len(companies), len(top.Companies)); i++ {
		a, b, leader := companies[i], top.Companies[i], now.leader(companies[i].ID)
		listed := countOf(table, func(x message.Allocation) bool { return x.Blocks[0].Company == a.ID })
		all := [][3]uint64{{leader.Used, leader.Capacity, leader.Count}, {a.Used, a.Capacity, a.Allocations}, {b.Used, b.Capacity, b.Allocations}}
		if all[0] != all[1] || all[0] != all[2] || uint64(listed) != leader.Count {
			return fmt.Errorf("the leader, `companies` and `top` give company %s the usage, capacity and allocations %v, and `t` lists %d", a.ID, all, listed)
		}
	}
	for id, n := range r.Nodes {
		owned := countOf(table, func(x message.Allocation) bool { return slices.Contains(x.Blocks[0].Nodes, id) })
		got, err := n.Heap().SQL(ctx, "SELECT count(*) FROM extents WHERE state = 'allocated' AND company IN (SELECT id FROM companies WHERE here)")
		if err != nil || fmt.Sprint(got.Rows[0][0]) != fmt.Sprint(owned) {
			return fmt.Errorf("`t` lists %d allocations on node %s, but `sql` counts %v (%v)", owned, id, got, err)
		}
	}
	if len(table) > 0 && !strings.Contains(graph, fmt.Sprintf(">%d allocation", len(table))) {
		return fmt.Errorf("`t` lists %d allocations, but the graph is %.1000s", len(table), graph)
	}
	return nil
}
