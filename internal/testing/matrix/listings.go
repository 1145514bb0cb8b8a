package matrix

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	partial "dmalloc/internal/command/listing"
	"dmalloc/message"
)

// This file has the looks (see views.go) at the commands that list things. A call l.claim(said, isTrue, isFalse, ...) requires
// that the view makes a statement if it is certainly true, and does not make it if it is certainly false.
//
// l.ask runs a command, and leaves its output in l.said. l.during is the timeline while the command ran, and l.recent also has
// the few seconds before. l.available and l.unavailable, like l.reachable and l.unreachable, report only what is certain, so both
// of a pair may be false.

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

// list runs a listing command, and reports whether it has listed something. needs says which companies the command reads. Three
// outcomes are acceptable:
//
//   - The command says that another cluster answers, if that may be true.
//   - It fails without naming a company, if the state of some company is uncertain: neither available nor unavailable throughout.
//   - It lists what it can, and names the companies that it could not read.
func (l *look) list(command string, needs func(message.CompanyID) bool) (x listing, ok bool) {
	if !l.ask(command, listingLimit, &x) {
		return x, false
	}
	all := l.recent[0].directory.Companies
	// The command says that another cluster answers. That is false unless the fault "replaced" was in effect.
	if x.Error != nil && strings.Contains(l.said, "another cluster now answers") {
		neverReplaced := l.recent.never(func(m *moment) bool { return m.faults[fault{kind: replaced}] })
		l.claim(true, false, neverReplaced, "another cluster answers")
		return x, false
	}
	// The command has failed without naming a company. A company whose leader was waiting all the time for the directory to record
	// its start does not count as uncertain, so it does not excuse the failure.
	if x.Error != nil && len(x.Missing) == 0 {
		uncertain := func(c message.Company) bool {
			if l.available(c.ID) || l.unavailable(c.ID) {
				return false
			}
			return !l.recent.always(func(m *moment) bool { return m.awaitsDirectory(c.ID) })
		}
		l.require(slices.ContainsFunc(all, uncertain), "it lists nothing")
		return x, false
	}

	// It must name each company that it needs and that is unavailable, and none that is available.
	for _, c := range all {
		named := slices.Contains(x.Missing, c.ID) || slices.Contains(x.Stale, c.ID)
		l.claim(named, needs(c.ID) && l.unavailable(c.ID), l.available(c.ID), "it could not read company %s", c.ID)
	}
	return x, true
}

func isDirectory(c message.CompanyID) bool { return c == 0 }
func isHeap(c message.CompanyID) bool      { return c != 0 }

// allocations checks the listings of companies and of allocations.
func (l *look) allocations() {
	x, _ := l.list("companies", isHeap)
	for _, c := range x.Companies {
		l.leads(c.ID, c.Leader) // checks that this is the true leader
		l.require(c.Alive <= len(c.Owners)-countOf(c.Owners, l.unreachable), "fewer owners of company %s are alive", c.ID)
	}

	x, ok := l.list("t", isHeap) // `t` lists the allocations
	listed := map[message.CompanyID]uint64{}
	for _, a := range x.Allocations {
		listed[a.Blocks[0].Company]++
		l.distinct(a.Blocks[0].Nodes) // checks that no owner is listed twice
	}
	// The listing must not have far fewer allocations than the leader has counted throughout.
	for _, c := range l.recent[0].directory.Companies {
		const churn = 2 // the factor by which the count may change between two samples; compareFigures makes an exact check
		tooFew := l.during.always(func(m *moment) bool { return m.leader(c.ID).Count > churn*(listed[c.ID]+1) })
		// The listing implies the statement if the command worked and the company was available. tooFew disproves it.
		l.claim(ok && l.available(c.ID), false, tooFew, "company %s has only %d allocations", c.ID, listed[c.ID])
	}
	l.ask("sql SELECT count(*) FROM extents", listingLimit, &x) // from its first query on, a node maintains its SQL database
	l.detailedAllocations()
}

// detailedAllocations checks the rows that `t` shows at a terminal: they are in order, and only those of an unavailable company are old.
func (l *look) detailedAllocations() {
	var rows []client.DetailedAllocation
	list := func(ctx context.Context) string {
		const timeout = 5 * time.Second // the shell's default
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		ctx, end := partial.Begin(ctx)
		defer end()

		_, statusErr := l.heap.StatusForListing(ctx)
		var err error
		rows, err = l.heap.DetailedTable(ctx, 0, 2000)
		return fmt.Sprint(len(rows), " rows; ", errors.Join(statusErr, err))
	}
	if !l.observe("t at a terminal", listingLimit, list) {
		return
	}

	old := map[message.CompanyID]bool{}
	for i, a := range rows {
		l.require(i == 0 || rows[i-1].Address < a.Address, "%s is out of order", a.Address)
		if a.Old != nil {
			old[a.Blocks[0].Company] = true
		}
	}
	for _, c := range l.recent[0].directory.Companies {
		l.claim(old[c.ID], false, l.available(c.ID), "the rows of company %s are old", c.ID)
	}
}

// catalogs checks the listings of tables, names, locks and snapshots.
func (l *look) catalogs() {
	l.list("kv tables", isDirectory)
	var names listing
	if l.ask("name ls", listingLimit, &names) {
		l.claim(names.Error != nil, l.unavailable(0), l.available(0), "the names are unavailable") // the directory stores them
	}

	var locks listing
	answered := l.ask("locks", listingLimit, &locks)
	unsupported := locks.Error != nil && locks.Error.Code == message.Unsupported.String()
	if answered && !unsupported {
		// Company 1 stores the locks. It must also be writable, because a read that meets an expired lock waits for its removal.
		writable := l.during.never(func(m *moment) bool { return m.leader(1).Paused })
		mustWork := l.available(0) && l.available(1) && writable
		l.claim(locks.Error != nil, l.unavailable(1), mustWork, "the locks are unavailable")
	}

	// A snapshot cannot be listed with copies on unreachable nodes. The check is skipped if nodes have just joined or left.
	x, _ := l.list("snap ls", isDirectory)
	for _, s := range x.Snapshots {
		nodes := l.during.last().directory.Present()
		silent := countOf(nodes, func(n message.Node) bool { return l.unreachable(n.ID) })
		plausible := s.Unanswered >= silent && s.Copies <= len(nodes)-silent
		resized := len(nodes) != len(l.recent[0].directory.Present())
		l.require(plausible || resized, "%d nodes cannot have shown their copies", silent)
	}
}

// graphs checks that each kind of graph can be drawn, and that the graph of the allocations shows which companies are
// unavailable.
func (l *look) graphs() {
	for _, kind := range []string{"cluster", "elections", "allocations"} {
		draw := func(ctx context.Context) string { return fmt.Sprint(l.heap.Graph(ctx, kind)) }
		if !l.observe("graph "+kind, 5*time.Second, draw) {
			return
		}
		if !l.require(strings.Contains(l.said, "graph "), "a graph needs no majority") {
			return
		}
	}
	// l.said is now the last graph, that of the allocations.
	for _, c := range l.recent[0].directory.Companies[1:] {
		shown := strings.Contains(l.said, "company "+c.ID.String()+": unavailable")
		l.claim(shown, l.unavailable(c.ID), l.available(c.ID), "company %s is unavailable", c.ID)
	}
}

// compareFigures compares the usage according to the leaders, `companies`, `top`, `t`, `sql` and the graph. It needs a cluster at rest.
func (r *run) compareFigures(ctx context.Context) error {
	top, err1 := r.admin.Picture(ctx)
	companies, err2 := r.admin.Companies(ctx)
	table, err3 := r.admin.Table(ctx, 0, 1<<20) // all allocations, as `t` lists them
	graph, err4 := r.admin.Graph(ctx, "")
	tables, err5 := r.admin.Tables(ctx)
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		return err
	}

	now := r.truth.sample().last()
	if len(tables) != len(now.directory.Tables) { // they differ during a drop
		return fmt.Errorf("`kv tables` lists %d of %d tables", len(tables), len(now.directory.Tables))
	}
	for i := 1; i < min(len(companies), len(top.Companies)); i++ { // company 0 is the directory
		a, b := companies[i], top.Companies[i]
		leader := now.leader(a.ID)
		listed := countOf(table, func(x message.Allocation) bool { return x.Blocks[0].Company == a.ID })
		all := [][3]uint64{
			{leader.Used, leader.Capacity, leader.Count},
			{a.Used, a.Capacity, a.Allocations},
			{b.Used, b.Capacity, b.Allocations},
		}
		if all[0] != all[1] || all[0] != all[2] || uint64(listed) != leader.Count {
			return fmt.Errorf(
				"the leader, `companies` and `top` give company %s the usage, capacity and allocations %v, and `t` lists %d",
				a.ID, all, listed)
		}
	}

	// Each node's SQL database must have the allocations that `t` places on that node.
	for id, n := range r.Nodes {
		owned := countOf(table, func(x message.Allocation) bool { return slices.Contains(x.Blocks[0].Nodes, id) })
		got, err := n.Heap().SQL(ctx,
			"SELECT count(*) FROM extents WHERE state = 'allocated' AND company IN (SELECT id FROM companies WHERE here)")
		if err != nil || fmt.Sprint(got.Rows[0][0]) != fmt.Sprint(owned) {
			return fmt.Errorf("`t` lists %d allocations on node %s, but `sql` counts %v (%v)", owned, id, got, err)
		}
	}
	if len(table) > 0 && !strings.Contains(graph, fmt.Sprintf(">%d allocation", len(table))) {
		return fmt.Errorf("`t` lists %d allocations, but the graph is %.1000s", len(table), graph)
	}
	return nil
}
