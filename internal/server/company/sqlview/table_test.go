package sqlview

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

func lines(company message.CompanyID, from, n int) []message.LogLine {
	out := make([]message.LogLine, n)
	for i := range out {
		out[i] = message.LogLine{Company: company, Index: uint64(from + i), Actor: 1, Operation: "allocate", Address: company.Base() + 4096, Size: 8}
	}
	return out
}

func TestDirectory(t *testing.T) {
	table := openTable(t)
	table.SetDirectory(nil) // ignored
	d := &message.Directory{Epoch: 3,
		Nodes: []message.Node{{ID: 0, Host: "a", Address: "a:1", HTTP: "a:2", Boot: 4}, {ID: 1, Host: "b", Zone: "east"}},
		Companies: []message.Company{{ID: 0}, {ID: 1, Base: 0x10, Limit: 0x20, Owners: []message.Owner{{Node: 1, Replica: 7}, {Node: 0, Replica: 8, Joining: true}}},
			{ID: 2, Owners: []message.Owner{{Node: 1, Replica: 1}}}}}
	table.SetDirectory(d)
	check := func(query string, want ...string) {
		t.Helper()
		if got := queryRows(t, table, query); !slices.Equal(got, want) {
			t.Errorf("%s:\n got %q\nwant %q", query, got, want)
		}
	}
	check(`SELECT id || host || address || http || boot || zone FROM nodes ORDER BY id`, "0aa:1a:24", "1b0east")
	check(`SELECT * FROM companies`)
	check(`SELECT * FROM owners`)
	table.Attach(1, newFake()) // the company now gets rows
	check(`SELECT base || ' ' || "limit" || ' ' || capacity || ' ' || epoch || ' ' || here FROM companies`, "0x000000000010 0x000000000020 1048576 3 1")
	check(`SELECT company || ' ' || node || ' ' || replica || ' ' || joining FROM owners ORDER BY replica`, "1 1 7 0", "1 0 8 1")
	d = d.Clone()
	d.Epoch, d.Nodes, d.Companies[1].Owners = 4, d.Nodes[:1], d.Companies[1].Owners[:1]
	table.SetDirectory(d)
	table.Detach(1)
	check(`SELECT count(*) || '' FROM nodes`, "1")
	check(`SELECT epoch || ' ' || here FROM companies`, "4 0")
	check(`SELECT company || ' ' || replica FROM owners`, "1 7")
}

func TestInvalidCompanyIsIgnored(t *testing.T) {
	table := openTable(t)
	table.Attach(1, nil)
	table.Attach(message.MaxCompany+1, newFake())
	table.Changed(message.MaxCompany+1, []message.Addr{1}, lines(1, 1, 1))
	table.Detach(5)
	if got := queryRows(t, table, "SELECT id FROM companies"); got != nil {
		t.Errorf("companies are %v", got)
	}
	if got := table.Log(0, true, 0); len(got) != 0 {
		t.Errorf("the log is %v", got)
	}
}

func TestLog(t *testing.T) {
	table := openTable(t)
	table.maxLog = 4
	table.Changed(1, nil, lines(1, 1, 3))
	table.Changed(0, nil, lines(0, 1, 1))
	table.Changed(1, nil, lines(1, 4, 3))
	show := func(all []message.LogLine) (out []string) {
		for _, l := range all {
			out = append(out, fmt.Sprintf("%s:%d", l.Company, l.Index))
		}
		return out
	}
	for _, c := range []struct {
		company message.CompanyID
		all     bool
		count   int
		want    []string
	}{
		{1, false, 0, []string{"1:3", "1:4", "1:5", "1:6"}}, {1, false, 2, []string{"1:5", "1:6"}}, {1, false, 99, []string{"1:3", "1:4", "1:5", "1:6"}},
		{0, false, 5, []string{"0:1"}}, {2, false, 5, nil},
		{0, true, 0, []string{"1:3", "0:1", "1:4", "1:5", "1:6"}}, {0, true, 4, []string{"0:1", "1:4", "1:5", "1:6"}}, {0, true, -1, []string{"1:3", "0:1", "1:4", "1:5", "1:6"}},
	} {
		if got := show(table.Log(c.company, c.all, c.count)); !slices.Equal(got, c.want) {
			t.Errorf("Log(%s, %v, %d) = %v; want %v", c.company, c.all, c.count, got, c.want)
		}
	}
	table.Attach(1, newFake())
	if got := queryRows(t, table, "SELECT log_dropped FROM companies"); got[0] != "2" {
		t.Errorf("%v lines were dropped; want 2", got)
	}
}

// Changes continue during queries, and all of them become visible (SQLVIEW2). Run with -race.
func TestConcurrentChangesAndQueries(t *testing.T) {
	table := openTable(t)
	table.maxDirty = 50
	ctx, cancel := context.WithCancel(context.Background())
	var readers, writers sync.WaitGroup
	readers.Go(func() { table.Run(ctx) })
	for range 3 {
		readers.Go(func() {
			for ctx.Err() == nil {
				if _, err := table.Query(ctx, "SELECT count(*) FROM allocations", 0); err != nil && message.CodeOf(err) != message.Canceled {
					t.Error(err)
				}
				table.Log(0, true, 10)
			}
		})
	}
	const n = 3000
	for id := message.CompanyID(1); id <= 2; id++ {
		writers.Go(func() {
			s := newFake()
			table.Attach(id, s)
			for i := 1; i <= n; i++ {
				a := id.Base() + message.Addr(i%700)*16
				if i%5 == 0 {
					s.drop(a)
				} else {
					s.put(Extent{Address: a, Size: uint64(i), State: message.Allocated})
				}
				table.Changed(id, []message.Addr{a}, lines(id, i, 1))
				if i%1000 == 0 { // a writer sees its own change immediately
					rows, err := table.Query(ctx, fmt.Sprintf("SELECT idx FROM log WHERE company = %s ORDER BY seq DESC LIMIT 1", id), 0)
					if err != nil || len(rows.Rows) != 1 || rows.Rows[0][0] != int64(i) {
						t.Errorf("after change %d: %v, %v", i, rows.Rows, err)
					}
				}
			}
			want := int64(len(extentsOf(s)))
			rows, err := table.Query(ctx, fmt.Sprintf("SELECT count(*), sum(size) FROM extents WHERE company = %s", id), 0)
			if err != nil || rows.Rows[0][0] != want {
				t.Errorf("company %s has %v records, %v; want %d", id, rows.Rows, err, want)
			}
		})
	}
	writers.Wait()
	cancel()
	readers.Wait()
}

// hookedSource calls a function before each read of extents.
type hookedSource struct {
	Source
	before func()
}

func (s *hookedSource) Extents(from message.Addr, n int) ([]Extent, error) {
	s.before()
	return s.Source.Extents(from, n)
}

// A detached Source is released, unless the company was attached again while it was archived. Its rows remain.
func TestDetachedSourceIsReleased(t *testing.T) {
	table, again := openTable(t), plainSource(2500)
	table.Attach(1, &hookedSource{newFake(), func() {
		table.Attach(1, again)
		table.Detach(1)
	}})
	table.Detach(1)
	if table.archiveDetached(t.Context()); table.source(1) != again {
		t.Error("the archive of the first source replaced the second")
	}
	if table.archiveDetached(t.Context()); table.source(1) == again {
		t.Error("a detached company's source is kept")
	}
	if got := queryRows(t, table, "SELECT count(*), sum(size) FROM allocations"); got[0] != "2500 10240000" {
		t.Errorf("the archive has %v", got)
	}
}

// SQLVIEW2, SQLVIEW6: a load ends although every query is canceled early and a writer overflows the dirty set all the time.
func TestLoadSurvivesCancellationAndWriters(t *testing.T) {
	const records = 50 * recordsPerPage
	table := openTable(t)
	table.maxDirty = 4
	var cancel context.CancelFunc
	reads := 0
	table.Attach(1, &hookedSource{plainSource(records), func() {
		reads++
		for i := range 10 {
			table.Changed(1, []message.Addr{message.HeapBase + message.Addr(reads*10+i)*4096}, nil)
		}
		cancel()
	}})
	const count = "SELECT count(*) FROM extents"
	for range 3 {
		var ctx context.Context
		ctx, cancel = context.WithCancel(t.Context())
		defer cancel()
		before, _ := table.Progress()
		if _, err := table.Query(ctx, count, 0); message.CodeOf(err) != message.Canceled {
			t.Fatal(err)
		}
		if after, _ := table.Progress(); after == before {
			t.Error("the load reports no progress")
		}
	}
	if got := queryRows(t, table, count); got[0] != fmt.Sprint(records) || reads > 2*records/recordsPerPage {
		t.Errorf("%s rows after %d reads", got, reads)
	}
	table.Attach(1, plainSource(3)) // the rows are deleted in pages, too
	if got := queryRows(t, table, count); got[0] != "3" {
		t.Errorf("%s rows after the state was replaced", got)
	}
}

// SQLVIEW1: the apply goroutine never waits for a query or a flush.
func TestRecordingChangesDoesNotBlock(t *testing.T) {
	table := openTable(t)
	table.busy <- struct{}{} // simulates a query that never ends
	s := newFake()
	s.mu.Lock() // and a Source that blocks
	table.Attach(1, s)
	table.Changed(1, []message.Addr{1}, lines(1, 1, 1))
	table.SetDirectory(&message.Directory{})
	table.Detach(1)
	table.Log(1, true, 1)
	s.mu.Unlock()
	<-table.busy
}

// SQLVIEW7
func TestUnusedTableCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, reads := openTable(t), 0
		go table.Run(t.Context())
		table.Attach(1, &hookedSource{plainSource(10), func() { reads++ }})
		checkUnused := func(when string) {
			t.Helper()
			table.Changed(1, []message.Addr{message.HeapBase}, lines(1, 1, 1))
			time.Sleep(idleTime + time.Second)
			synctest.Wait()
			if size := table.Bytes(); size != 0 || table.db != nil || len(table.companies[1].dirty.ranges) > 0 {
				t.Errorf("%s, the database has %d bytes, and the dirty set is %v", when, size, table.companies[1].dirty)
			}
		}
		checkUnused("before any query")
		if queryRows(t, table, "SELECT * FROM companies, nodes, leases, log"); reads > 0 {
			t.Error("extents were read although no query names them")
		}
		for range 2 {
			if got := queryRows(t, table, "SELECT count(*) FROM Blocks"); got[0] != "10" {
				t.Errorf("%s blocks", got)
			}
			checkUnused("long after a query")
		}
	})
}

// withdrawnSource is a replica that is being repaired.
type withdrawnSource struct{ Source }

var errWithdrawn = message.Errorf(message.Retry, "the replica is withdrawn")

func (withdrawnSource) Extents(message.Addr, int) ([]Extent, error) { return nil, errWithdrawn }
func (withdrawnSource) Leases() ([]message.Lease, error)            { return nil, errWithdrawn }

// A query must not pass off a replica that it cannot read as an empty one.
func TestQueryOfWithdrawnReplicaFails(t *testing.T) {
	table := openTable(t)
	table.Attach(1, withdrawnSource{plainSource(10)})
	for _, query := range []string{"SELECT count(*) FROM allocations", "SELECT count(*) FROM leases"} {
		if rows, err := table.Query(t.Context(), query, 0); message.CodeOf(err) != message.Retry {
			t.Errorf("%s gives %v, %v; want Retry", query, rows.Rows, err)
		}
	}

	table.Attach(1, plainSource(10))
	if got := queryRows(t, table, "SELECT count(*) FROM allocations"); got[0] != "10" {
		t.Errorf("after the repair, there are %v allocations, want 10", got)
	}
}
