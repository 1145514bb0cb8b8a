package sqlview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// fakeSource is a Source backed by a map.
type fakeSource struct {
	mu      sync.Mutex
	extents map[message.Addr]Extent
	summary Summary
}

func newFake() *fakeSource {
	return &fakeSource{extents: map[message.Addr]Extent{}, summary: Summary{Leader: message.NoNode, Capacity: 1 << 20}}
}

func (f *fakeSource) Extents(from message.Addr, n int) (out []Extent, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range slices.Sorted(maps.Keys(f.extents)) {
		if a >= from && len(out) < n {
			out = append(out, f.extents[a])
		}
	}
	return out, nil
}

func (f *fakeSource) Summary() Summary {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.summary
}

func (f *fakeSource) Leases() ([]message.Lease, error) { return nil, nil }

// extentsOf returns all records of a source that cannot fail.
func extentsOf(s Source) []Extent {
	all, _ := s.Extents(0, 1<<30)
	return all
}

func (f *fakeSource) put(e Extent) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.extents[e.Address] = e
}

func (f *fakeSource) drop(a message.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.extents, a)
}

func (f *fakeSource) lead(n message.NodeID, term uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.summary.Leader, f.summary.Term = n, term
}

func openTable(t testing.TB) *Table {
	t.Helper()
	table := New()
	t.Cleanup(func() {
		if err := table.Close(); err != nil {
			t.Error(err)
		}
	})
	return table
}

// queryRows runs a query and returns each row as a string.
func queryRows(t interface {
	Helper()
	Fatalf(string, ...any)
}, table *Table, query string) (out []string) {
	t.Helper()
	rows, err := table.Query(context.Background(), query, 1<<30)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	if rows.More {
		t.Fatalf("%s: cut at %d rows", query, len(rows.Rows))
	}
	for _, r := range rows.Rows {
		out = append(out, fmt.Sprint(r...))
	}
	return out
}

func drawExtent(t *rapid.T, company message.CompanyID) Extent {
	e := Extent{
		Address: company.Base() + message.Addr(rapid.IntRange(1, 40).Draw(t, "page"))*message.PageSize,
		Size:    uint64(rapid.IntRange(1, 4).Draw(t, "size")),
		State:   message.State(rapid.IntRange(0, 4).Draw(t, "state")),
	}
	if e.State == message.Part || e.State == message.Reserved {
		e.Txn = message.Txn{Client: message.ClientID{15: 7}, Seq: uint64(rapid.IntRange(1, 3).Draw(t, "txn"))}
		e.HomeCompany = 2
		e.Home = message.Addr(rapid.SampledFrom([]uint64{0, message.HeapBase + 4096}).Draw(t, "home"))
	}
	if e.State == message.Allocated || e.State == message.Freeing {
		e.Home, e.HomeCompany = e.Address, company
		for i := range rapid.IntRange(0, 3).Draw(t, "blocks") {
			e.Blocks = append(e.Blocks, message.Block{Address: e.Address + message.Addr(i), Size: uint64(i + 1), Company: message.CompanyID(i + 1), Behind: message.Addr(i + 9)})
		}
	}
	return e
}

// model says what each table must hold.
type model struct {
	sources map[message.CompanyID]*fakeSource
	here    map[message.CompanyID]bool
	lines   map[message.CompanyID][]string // every line ever logged
}

func (m *model) extents() (extents, spans []string) {
	for _, id := range slices.Sorted(maps.Keys(m.sources)) {
		for _, e := range extentsOf(m.sources[id]) {
			if e.State == message.Free {
				continue
			}
			var home, homeCompany, txn any
			if e.Home != 0 {
				home = fmt.Sprintf("0x%012x", uint64(e.Home))
			}
			if e.HomeCompany != 0 {
				homeCompany = int64(e.HomeCompany)
			}
			if !e.Txn.IsZero() {
				txn = fmt.Sprintf("%s/%d", e.Txn.Client, e.Txn.Seq)
			}
			extents = append(extents, fmt.Sprint(fmt.Sprintf("0x%012x", uint64(e.Address)), int64(e.Address), int64(e.Size), int64(id), e.State.String(), home, homeCompany, txn))
			if len(e.Blocks) > 1 {
				for n, k := range e.Blocks {
					spans = append(spans, fmt.Sprint(int64(id), int64(e.Address), int64(n), int64(k.Address), int64(k.Size), int64(k.Company), int64(k.Behind)))
				}
			}
		}
	}
	return extents, spans
}

func (m *model) companies() (out []string) {
	for _, id := range slices.Sorted(maps.Keys(m.sources)) {
		s := m.sources[id].Summary()
		leader := any(int64(s.Leader))
		if s.Leader == message.NoNode {
			leader = nil
		}
		out = append(out, fmt.Sprint(int64(id), sqlBool(m.here[id]), leader, int64(s.Term)))
	}
	return out
}

// compare fails the test if the table differs from the model (SQLVIEW2, SQLVIEW3).
func (m *model) compare(t *rapid.T, table *Table) {
	extents, spans := m.extents()
	same(t, "extents", queryRows(t, table, `SELECT address, addr, size, company, state, home, home_company, txn FROM extents ORDER BY company, addr`), extents)
	same(t, "spans", queryRows(t, table, `SELECT home, alloc, n, addr, size, company, behind FROM spans ORDER BY home, alloc, n`), spans)
	same(t, "companies", queryRows(t, table, `SELECT id, here, leader, term FROM companies ORDER BY id`), m.companies())
	for id, all := range m.lines {
		kept := all[max(0, len(all)-table.maxLog):]
		same(t, "log", queryRows(t, table, fmt.Sprintf(`SELECT idx, n, line, address FROM log WHERE company = %d ORDER BY seq`, id)), kept)
		if got := len(table.Log(id, false, 0)); got != len(kept) {
			t.Fatalf("Log of company %d has %d lines; want %d", id, got, len(kept))
		}
	}
	// Every allocation's blocks make up its size.
	same(t, "blocks", queryRows(t, table, `SELECT a.address FROM allocations a WHERE a.size <> (SELECT sum(b.size) FROM blocks b WHERE b.allocation = a.address)
		OR a.blocks <> (SELECT count(*) FROM blocks b WHERE b.allocation = a.address)`), nil)
}

func same(t *rapid.T, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s:\n got %q\nwant %q", what, got, want)
	}
}

// A query shows the current state after any sequence of changes, overflows, attaches, detaches and failed refreshes (SQLVIEW2,
// SQLVIEW3).
func TestViewEqualsState(t *testing.T) {
	slow.Skip(t)
	rapid.Check(t, func(t *rapid.T) {
		table := New()
		defer table.Close()
		table.maxDirty = rapid.IntRange(1, 12).Draw(t, "dirty")
		table.maxLog = rapid.IntRange(1, 8).Draw(t, "log")
		m := &model{sources: map[message.CompanyID]*fakeSource{}, here: map[message.CompanyID]bool{}, lines: map[message.CompanyID][]string{}}
		index := map[message.CompanyID]uint64{}
		company := func() message.CompanyID { return message.CompanyID(rapid.IntRange(1, 3).Draw(t, "company")) }
		t.Repeat(map[string]func(*rapid.T){
			"attach": func(t *rapid.T) {
				id, s := company(), newFake()
				for range rapid.IntRange(0, 10).Draw(t, "records") {
					s.put(drawExtent(t, id))
				}
				m.sources[id], m.here[id] = s, true
				table.Attach(id, s)
			},
			"detach": func(t *rapid.T) {
				id := company()
				m.here[id] = false
				table.Detach(id)
			},
			"change": func(t *rapid.T) {
				id := company()
				if !m.here[id] {
					return
				}
				index[id]++
				var addrs []message.Addr
				var lines []message.LogLine
				for n := range rapid.IntRange(1, 6).Draw(t, "changes") {
					e := drawExtent(t, id)
					op := "allocate"
					if rapid.Bool().Draw(t, "free") {
						op = "free"
						m.sources[id].drop(e.Address)
					} else {
						m.sources[id].put(e)
					}
					addrs = append(addrs, e.Address)
					lines = append(lines, message.LogLine{Index: index[id], Actor: 1, Operation: op, Address: e.Address, Size: e.Size})
					m.lines[id] = append(m.lines[id], fmt.Sprint(int64(index[id]), int64(n), fmt.Sprintf("S1 %s %s", op, e.Address), fmt.Sprintf("0x%012x", uint64(e.Address))))
				}
				table.Changed(id, addrs, lines)
			},
			"lead": func(t *rapid.T) {
				if id := company(); m.here[id] {
					m.sources[id].lead(rapid.SampledFrom([]message.NodeID{0, 4, message.NoNode}).Draw(t, "leader"), uint64(rapid.IntRange(1, 9).Draw(t, "term")))
				}
			},
			"fail": func(t *rapid.T) { // SQLVIEW6
				ctx, cancel := context.WithCancel(context.Background())
				cancel()
				if _, err := table.Query(ctx, "SELECT * FROM extents, log", 0); message.CodeOf(err) != message.Canceled {
					t.Fatalf("query with an ended context: %v", err)
				}
				queryRows(t, table, "SELECT 1")
				// Make a statement fail in the middle of a refresh.
				if _, err := table.db.writer.ExecContext(context.Background(), `DROP TABLE spans`); err != nil {
					t.Fatal(err)
				}
				if _, err := table.Query(context.Background(), "SELECT * FROM spans", 0); err == nil {
					t.Fatal("read a table that was dropped")
				}
				if table.db != nil { // there was nothing to refresh
					_ = table.freeDatabase()
				}
			},
			"step": func(t *rapid.T) { // as a query that is canceled while it loads
				if _, _, err := table.step(context.Background(), "SELECT 1 FROM extents", 1, table.rounds.Load()+1); err != nil {
					t.Fatal(err)
				}
			},
			"archive": func(*rapid.T) { table.archiveDetached(context.Background()) },
			"query":   func(t *rapid.T) { m.compare(t, table) },
		})
		m.compare(t, table)
	})
}
