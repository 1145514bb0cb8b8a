package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// packedCapacity is the capacity of each company of a packedCluster.
const packedCapacity = 2 << 20

// packedCluster is a default cluster, with little memory.
type packedCluster struct {
	*testcluster.Cluster
	t    *testing.T
	conn *client.Conn
}

func runPacked(t *testing.T, name string, test func(p packedCluster)) {
	t.Run(name, func(t *testing.T) {
		testcluster.Run(t, func(t *testing.T) {
			c := testcluster.New(t, 3, testcluster.Packed, func(s *message.Settings) { s.Memory = 3 * packedCapacity })
			test(packedCluster{c, t, c.Dial(0)})
		})
	})
}

// runOnOneHost is runPacked for five nodes that share a host. Their companies have different owners.
func runOnOneHost(t *testing.T, name string, test func(p packedCluster)) {
	t.Run(name, func(t *testing.T) {
		testcluster.Run(t, func(t *testing.T) {
			c := testcluster.Start(t, testcluster.Config{
				Nodes:   5,
				Options: []testcluster.Option{testcluster.Packed, func(s *message.Settings) { s.Memory = 3 * packedCapacity }},
				Node:    func(cfg *node.Config) { cfg.Hosts = slices.Repeat([]string{"one"}, 5) },
			})
			test(packedCluster{c, t, c.Dial(0)})
		})
	})
}

// ctx has the shell's default timeout.
func (p packedCluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(p.t.Context(), 5*time.Second)
	p.t.Cleanup(cancel)
	return ctx
}

func (p packedCluster) create(name string) {
	p.t.Helper()
	_, err := p.conn.MakeTable(p.ctx(), message.Table{Name: name, Key: "text", Types: []json.RawMessage{[]byte(`"text"`)}})
	check(p.t, err)
}

func (p packedCluster) table(name string) *message.Table {
	return testcluster.Must[*message.Directory](p.t)(p.Heap().Decided(p.ctx())).Table(name)
}

func (p packedCluster) placement(name string) string {
	return fmt.Sprint(p.table(name).Placement().Companies)
}

func (p packedCluster) put(table, key string, size int) error {
	_, err := p.conn.TablePut(p.ctx(), table, key, message.JSON(strings.Repeat("v", size)), client.AnyVersion)
	return err
}

// allocate takes size bytes of one company.
func (p packedCluster) allocate(c message.CompanyID, size uint64) message.Addr {
	p.t.Helper()
	m := message.New(message.MALLOC)
	m.Size = size
	a, err := p.Heap().RPC.Forward(p.ctx(), c, m)
	check(p.t, err)
	check(p.t, a.Err())
	return a.Address
}

// fill runs writers until each has been refused for lack of space, and returns the number of their successful calls. At the
// first refusal the cluster must be full, and afterward the moves must end.
func (p packedCluster) fill(writers int, write func(i int) error) uint64 {
	p.t.Helper()
	var next, written atomic.Uint64
	var refused atomic.Bool
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			err := write(int(next.Add(1)))
			for ; err == nil; err = write(int(next.Add(1))) {
				written.Add(1)
			}
			if message.CodeOf(err) != message.OutOfMemory {
				p.t.Error(err)
			}
			if !refused.Swap(true) {
				companies, _ := p.conn.Companies(p.ctx())
				for _, c := range companies[1:] {
					if c.Stored < packedCapacity*85/100 {
						p.t.Errorf("company %s stores only %d bytes, but: %v", c.ID, c.Stored, err)
					}
				}
			}
		})
	}
	all.Wait()
	moves := func() uint64 {
		time.Sleep(3 * time.Second)
		return testcluster.Must[*message.Directory](p.t)(p.Heap().Decided(p.ctx())).MovesBegun()
	}
	if n := moves(); n > 30 || moves() != n {
		p.t.Errorf("%d moves, and then %d", n, moves())
	} else {
		p.t.Logf("%d writes and %d moves", written.Load(), n)
	}
	return written.Load()
}

func (p packedCluster) expectCount(table string, want uint64) {
	p.t.Helper()
	if n, err := p.conn.TableCount(p.ctx(), table, ""); err != nil || n != want {
		p.t.Errorf("%s has %d keys, want %d: %v", table, n, want, err)
	}
}

func (p packedCluster) importRows(table string, rows int) {
	p.t.Helper()
	var file strings.Builder
	for i := range rows {
		fmt.Fprintf(&file, "{\"key\":\"k%06d\",\"value\":%q}\n", i, strings.Repeat("v", 900))
	}
	_, err := p.conn.ImportTable(p.t.Context(), table, strings.NewReader(file.String()), client.ImportOptions{Create: true})
	check(p.t, err)
	p.expectCount(table, uint64(rows))
}

func TestPackedTablePlacement(t *testing.T) {
	slow.Thorough(t)
	runPacked(t, "space", func(p packedCluster) {
		p.create("small")
		p.importRows("small", 300)
		time.Sleep(5 * time.Second)
		if got := p.placement("small"); got != "[{1 256}]" || p.table("small").Moves != 0 {
			p.t.Errorf("a small table is in %s", got)
		}

		p.allocate(1, packedCapacity/2)
		p.create("later")
		_, err := p.conn.MakeNamespace(p.ctx(), "docs", message.Pager{})
		check(p.t, err)
		if got := p.placement("later") + p.placement("docs"); got != "[{2 256}][{2 256}]" {
			p.t.Errorf("next to a company that is low on space, a new table and a new namespace are in %s", got)
		}
		check(p.t, p.put("later", "k", 10))
		p.expectCount("later", 1)
	})
	runPacked(t, "growth", func(p packedCluster) {
		p.create("t")
		for i := range 220 {
			check(p.t, p.put("t", fmt.Sprint(i), 4000))
		}
		p.Wait("a table of over a quarter of a company has spread", func() bool { return len(p.table("t").Placement().Companies) == 3 })
		p.expectCount("t", 220)

		p.Join(1)
		p.WaitDirectory("four companies with different owners", func(d *message.Directory) bool { return len(packing.InUse(d)) == 4 })
		p.create("wide")
		if got := p.placement("wide"); got != "[{1 64} {2 64} {3 64} {4 64}]" {
			p.t.Errorf("with different owners, a new table is in %s", got)
		}
	})
	runPacked(t, "overload", func(p packedCluster) {
		p.create("hot")
		check(p.t, p.put("hot", "k", 10))
		widen := message.New(message.WIDEN)
		widen.Value = 1
		check(p.t, testcluster.Must[*message.Message](p.t)(p.Heap().RPC.Forward(p.ctx(), 0, widen)).Err())
		p.Wait("a small table has spread", func() bool { return p.placement("hot") == "[{1 128} {2 128}]" })
		p.create("later")
		if x := p.table("later"); x.Companies != 3 || x.Moves != 0 {
			p.t.Errorf("a new table is in %s", p.placement("later"))
		}
	})
}

// REBALANCE6
func TestPackedTablesFillTheCluster(t *testing.T) {
	slow.Thorough(t)
	fillWithTables(t, runPacked)
}

func fillWithTables(t *testing.T, run func(*testing.T, string, func(packedCluster))) {
	run(t, "writers", func(p packedCluster) {
		p.create("t")
		p.expectCount("t", p.fill(32, func(i int) error { return p.put("t", fmt.Sprintf("%06d", i), 3000) }))
	})
	run(t, "batches beside allocations", func(p packedCluster) {
		p.create("t")
		p.allocate(1, packedCapacity*3/4)
		p.fill(2, func(i int) error {
			puts := make([]client.Put, 50)
			for j := range puts {
				puts[j] = client.Put{Key: fmt.Sprintf("%06d/%d", i, j), Value: message.JSON(strings.Repeat("v", 900))}
			}
			_, err := p.conn.TablePutBatch(p.ctx(), "t", puts)
			return err
		})
	})
	run(t, "transactions", func(p packedCluster) {
		p.create("a")
		p.create("b")
		n := p.fill(8, func(i int) error {
			return p.conn.Atomically(p.ctx(), func(tx *client.Tx) (err error) {
				for _, table := range []string{"a", "b"} {
					if _, err = p.conn.TablePut(tx, table, fmt.Sprint(i), message.JSON(strings.Repeat("v", 4000)), client.AnyVersion); err != nil {
						break
					}
				}
				return err
			})
		})
		p.expectCount("a", n)
		p.expectCount("b", n)
	})
	run(t, "live documents", func(p packedCluster) {
		_, err := p.conn.MakeNamespace(p.ctx(), "docs", message.Pager{Kind: message.PagerLive})
		check(p.t, err)
		p.expectCount("docs", p.fill(8, func(i int) error {
			body := fmt.Appendf(nil, `{"text":%q}`, strings.Repeat("v", 3900))
			d := &document.Document{ID: fmt.Sprint("d", i), Entries: []document.Entry{{ID: "e", Sig: "s", Body: body}}}
			_, err := p.conn.PutDocument(p.ctx(), "docs/"+d.ID, d, client.AnyVersion)
			return err
		}))
	})
}

func TestPackedTableLeavesAFullCompany(t *testing.T) {
	runPacked(t, "a company without any space", func(p packedCluster) {
		p.create("t")
		p.allocate(1, packedCapacity)
		second := p.allocate(2, packedCapacity)
		p.allocate(3, packedCapacity)
		if err := p.put("t", "k", 10); message.CodeOf(err) != message.OutOfMemory {
			p.t.Fatalf("a put into a full cluster: %v", err)
		}
		check(p.t, p.conn.Free(p.ctx(), second))
		keyed := p.conn.Idempotent(message.ClientID{1})
		_, err := keyed.TablePut(p.ctx(), "t", "k", []byte(`"v"`), client.NoVersion)
		check(p.t, err)
		_, err = p.conn.Idempotent(message.ClientID{1}).TablePut(p.ctx(), "t", "k", []byte(`"v"`), client.NoVersion)
		check(p.t, err)
		if got := p.placement("t"); got != "[{2 256}]" {
			p.t.Errorf("the table is in %s", got)
		}
	})
}

// An import spreads its table before it writes, so no row moves.
func TestPackedImport(t *testing.T) {
	slow.Thorough(t)
	const rows = 3 * packedCapacity * 9 / 10 / 1024
	runPacked(t, "new table", func(p packedCluster) {
		p.importRows("t", rows)
		if x := p.table("t"); x.Companies != 4 || x.Moves != 0 {
			p.t.Errorf("%d moves, and the table is in %s", x.Moves, p.placement("t"))
		}
	})
	runPacked(t, "empty table", func(p packedCluster) {
		p.create("t")
		p.importRows("t", rows)
		if got := p.placement("t"); got != "[{1 85} {2 85} {3 86}]" || p.table("t").Moves != 2 {
			p.t.Errorf("%d moves, and the table is in %s", p.table("t").Moves, got)
		}
	})
	runPacked(t, "beside allocations", func(p packedCluster) {
		p.allocate(1, packedCapacity*3/4)
		p.importRows("t", rows*3/4)
	})
}

// The table is in one company, where some transaction with another is always prepared. Each of them replaces a key.
func TestPackedCountAmongTransactions(t *testing.T) {
	runPacked(t, "count", func(p packedCluster) {
		const writers = 64
		p.create("t")
		var all sync.WaitGroup
		var stop atomic.Bool
		defer all.Wait()
		defer stop.Store(true)
		for w := range writers {
			key, at := func(i int) string { return fmt.Sprint(w, "-", i) }, p.allocate(2, 8)
			check(p.t, p.put("t", key(0), 1))
			all.Go(func() {
				time.Sleep(time.Duration(w) * 37 * time.Microsecond)
				for i := 0; !stop.Load(); i++ {
					if err := p.conn.Atomically(p.ctx(), func(tx *client.Tx) error {
						_, err := p.conn.TablePut(tx, "t", key(i+1), message.JSON(""), client.AnyVersion)
						return errors.Join(err, p.conn.TableRemove(tx, "t", key(i), client.AnyVersion), tx.Add(at, 1))
					}); err != nil {
						p.t.Error(err)
						return
					}
				}
			})
		}
		for range 5 {
			time.Sleep(5 * time.Millisecond)
			if n, err := p.conn.TableCount(p.ctx(), "t", ""); err != nil || n != writers {
				p.t.Errorf("counted %d keys, want %d: %v", n, writers, err)
			}
		}
	})
}
