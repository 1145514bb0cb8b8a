package integration_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// grown is a cluster that had the companies 1 and 2 when its tables were created, and now has 3 and 4 too.
type grown struct {
	*testcluster.API
	ctx context.Context //nolint:containedctx // it lives for one test
}

func TestMoves(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		g := grown{API: testcluster.NewAPI(t, 2, func(s *message.Settings) { s.Replicas = 1 })}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		g.ctx = ctx
		tests := []struct {
			table string
			run   func(t *testing.T, table string)
		}{
			{"stale", g.testStaleClients}, {"bank", g.testTransactions}, {"session", g.testSession}, {"phantom", g.testPhantom},
			{"keyed", g.testKeyedRetries}, {"files", g.testChunks}, {"killed", g.testKilledMover}, {"dropped", g.testDrop},
			{"lost", g.testLostArrival}, {"unrepaired", g.testRestoreBeforeRepair}, {"restored", g.testRestore},
		}
		g.Do(t, `PUT /v1/tables/files {"keys":"content","type":"bytes"}`)
		_, err := g.Heap().MakeNamespace(ctx, "docs", message.Pager{})
		check(t, err)
		for _, test := range tests {
			if test.table != "files" {
				g.Do(t, "PUT /v1/tables/"+test.table+` {"keys":"text","type":"int"}`)
			}
		}
		g.Do(t, `PUT /v1/tables/early {"keys":"text","type":"int"}`)
		g.fill(t, "early", 8, 100)
		g.Join(1)
		g.Join(2)
		g.WaitDirectory("two new companies", func(d *message.Directory) bool { return len(d.Companies) == 5 })
		for _, c := range []message.CompanyID{4, 3} { // a move waits until the new company has been given its capacity
			g.moveAll(t, "early", c)
		}
		for _, test := range tests {
			step(t, test.table, func(t *testing.T) { test.run(t, test.table) })
		}
	})
}

func (g grown) table(t *testing.T, name string) *message.Table {
	t.Helper()
	return testcluster.Must[*message.Directory](t)(g.Heap().Decided(g.ctx)).Table(name)
}

func everySlot(step int) (all []int) {
	for slot := 0; slot < 256; slot += step {
		all = append(all, slot)
	}
	return all
}

func (g grown) moveAll(t *testing.T, table string, to message.CompanyID) {
	t.Helper()
	check(t, g.Heap().MoveSlots(g.ctx, table, everySlot(1), to))
}

// fill sets the keys k0, k1, … to value in one transaction.
func (g grown) fill(t *testing.T, table string, n, value int) {
	t.Helper()
	var tx client.Transaction
	for i := range n {
		tx.Do = append(tx.Do, client.TxChange{Kind: client.TxPut, Table: table, Key: fmt.Sprint("k", i), Data: message.JSON(value)})
	}
	_, _, err := g.Heap().Transact(g.ctx, tx)
	check(t, err)
}

// leader calls f with the state of a company, which has a single replica.
func (g grown) leader(c message.CompanyID, f func(*company.Company)) {
	for _, n := range g.Nodes {
		if r := testcluster.Private[*owner.Host](n).Replica(c); r != nil {
			service.View(r, f)
		}
	}
}

// stored verifies all companies, and returns the keys that they have for a table, other than its marker.
func (g grown) stored(t *testing.T, table *message.Table) (all []message.Row) {
	t.Helper()
	id, _ := hex.DecodeString(table.ID)
	for c := message.CompanyID(1); c <= 4; c++ {
		g.leader(c, func(x *company.Company) {
			if err := x.Verify(); err != nil {
				t.Errorf("company %d: %v", c, err)
			}
			all = append(all, x.Keys(string(slots.RecordKey(string(id))), string(id)+"\xff", 1<<30)...)
		})
	}
	return all
}

// Each call is the first of a client whose directory is two moves old.
func (g grown) testStaleClients(t *testing.T, name string) {
	g.fill(t, name, 40, 1)
	before, err := g.Heap().TablePutTTL(g.ctx, name, "k0", []byte("1"), client.AnyVersion, time.Hour)
	check(t, err)
	removed, err := g.Heap().TablePut(g.ctx, name, "gone", []byte("1"), client.AnyVersion)
	check(t, errors.Join(err, client.TableOf[string, int](g.Heap(), name).Remove(g.ctx, "gone")))
	expect := func(ok bool, err error) error {
		if err == nil && !ok {
			return errors.New("wrong result")
		}
		return err
	}
	calls := []func(h *client.Heap) error{
		func(h *client.Heap) error {
			row, err := h.TableGet(g.ctx, name, "k0")
			return expect(row.Version == before.Version && row.LeftMS > 0, err)
		},
		func(h *client.Heap) error {
			rows, _, err := h.TableList(g.ctx, name, "", 100)
			return expect(len(rows) == 40, err)
		},
		func(h *client.Heap) error {
			_, err := h.TablePut(g.ctx, name, "k1", []byte("2"), client.NoVersion)
			return expect(message.CodeOf(err) == message.Conflict, nil)
		},
		func(h *client.Heap) error {
			row, err := h.TablePut(g.ctx, name, "k0", []byte("2"), before.Version)
			return expect(row.Version > before.Version, err)
		},
		func(h *client.Heap) error {
			row, err := h.TablePut(g.ctx, name, "gone", []byte("2"), client.NoVersion)
			return expect(row.Version > removed.Version, err)
		},
		func(h *client.Heap) error { return client.TableOf[string, int](h, name).Remove(g.ctx, "k2") },
		func(h *client.Heap) error { // blind writes, which are redirected only when they commit
			return h.Atomically(g.ctx, func(tx *client.Tx) error {
				for i := range 1000 {
					if err := client.TableOf[string, int](h, name).Put(tx, fmt.Sprint("new", i), i); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
	var clients []*client.Conn
	for range calls {
		clients = append(clients, g.Dial(0))
	}
	g.moveAll(t, name, 3)
	check(t, g.Heap().MoveSlots(g.ctx, name, everySlot(2), 4))
	for i, call := range calls {
		if err := call(clients[i].Heap); err != nil {
			t.Errorf("call %d: %v", i, err)
		}
	}
	_, _, err = g.Heap().TableList(g.ctx, name, "", 2000) // a read completes the last commit in all companies
	check(t, err)
	if n := len(g.stored(t, g.table(t, name))); n != 1040+4 {
		t.Errorf("the companies have %d keys, want 1040 and 4 records", n)
	}
}

// Transfers and audits run without a pause, while two clients move the table at once.
func (g grown) testTransactions(t *testing.T, name string) {
	const accounts = 8
	g.fill(t, name, accounts, 100)
	var stop atomic.Bool
	var commits atomic.Int64
	var workers sync.WaitGroup
	defer func() { stop.Store(true); workers.Wait() }()
	for worker := range 3 {
		h := g.Dial(0).Heap
		table := client.TableOf[string, int](h, name)
		workers.Go(func() {
			for !stop.Load() {
				from := rand.IntN(accounts)
				if err := h.Atomically(g.ctx, func(tx *client.Tx) error {
					if worker == 0 {
						return audit(tx, h, name, accounts)
					}
					for i, delta := range []int{-1, 1} {
						key := fmt.Sprint("k", (from+i)%accounts)
						balance, err := table.Get(tx, key)
						if err = errors.Join(err, table.Put(tx, key, balance+delta)); err != nil {
							return err
						}
					}
					return nil
				}); err != nil {
					t.Error(err)
					return
				}
				commits.Add(1)
			}
		})
	}
	second := g.Dial(1)
	for i, to := range []message.CompanyID{3, 4, 1} {
		seen := commits.Load()
		g.Wait("a commit", func() bool { return commits.Load() > seen })
		other := make(chan error, 1)
		go func() { other <- second.MoveSlots(g.ctx, name, everySlot(1+i), to) }()
		check(t, errors.Join(g.Heap().MoveSlots(g.ctx, name, everySlot(1+i), to), <-other))
	}
	stop.Store(true)
	workers.Wait()
	check(t, audit(g.ctx, g.Heap(), name, accounts))
	g.stored(t, g.table(t, name))
}

func audit(ctx context.Context, h *client.Heap, name string, accounts int) error {
	rows, _, err := h.TableList(ctx, name, "", 100)
	sum := 0
	for _, r := range rows {
		balance, getErr := client.TableOf[string, int](h, name).Get(ctx, r.Key)
		sum, err = sum+balance, errors.Join(err, getErr)
	}
	if err == nil && (len(rows) != accounts || sum != 100*accounts) {
		return fmt.Errorf("%d accounts have %d in total", len(rows), sum)
	}
	return err
}

// An explicit transaction survives moves of the keys that it has read and written, and keeps seeing its own changes.
func (g grown) testSession(t *testing.T, name string) {
	g.fill(t, name, 3, 1)
	h := g.Dial(0).Heap
	table := client.TableOf[string, int](h, name)
	s, err := h.Begin(g.ctx)
	check(t, err)
	tx, err := s.Tx(g.ctx)
	check(t, err)
	_, err = table.Get(tx, "k0")
	check(t, errors.Join(err, table.Put(tx, "k0", 2), table.Remove(tx, "k1"), table.Put(tx, "k2", 2)))
	g.moveAll(t, name, 4)
	_, err = h.Decided(g.ctx)
	check(t, errors.Join(err, table.Put(tx, "k2", 3)))
	if v, err := table.Get(tx, "k0"); v != 2 || err != nil {
		t.Errorf("the transaction reads %d, %v after it has written 2", v, err)
	}
	if rows, _, err := h.TableList(tx, name, "", 10); err != nil || len(rows) != 2 || rows[0].Version != 0 || rows[1].Key != "k2" {
		t.Errorf("the transaction lists %+v, %v; want its own k0 and k2", rows, err)
	}
	done, err := s.Commit(g.ctx)
	if v, _ := table.Get(g.ctx, "k2"); err != nil || v != 3 || fmt.Sprint(done.Companies) != "[4]" {
		t.Errorf("the commit returned %+v, %v, and k2 is %d", done, err, v)
	}
}

// A key appears in a company that the table did not have when a transaction listed it.
func (g grown) testPhantom(t *testing.T, name string) {
	h := g.Dial(0).Heap
	s, err := h.Begin(g.ctx)
	check(t, err)
	tx, err := s.Tx(g.ctx)
	check(t, err)
	_, _, err = h.TableList(tx, name, "", 10)
	check(t, errors.Join(err, client.TableOf[string, int](h, name).Put(tx, "first", 1)))
	g.moveAll(t, name, 4)
	g.fill(t, name, 1, 1)
	if _, err := s.Commit(g.ctx); message.CodeOf(err) != message.Conflict {
		t.Errorf("the commit returned %v, want a conflict", err)
	}
}

// Requests are repeated after their keys have moved and were overwritten. The second round's first attempts start with redirects.
func (g grown) testKeyedRetries(t *testing.T, name string) {
	route := "/v1/tables/" + name
	for round, to := range []message.CompanyID{3, 4} {
		g.fill(t, name, 4, 0)
		requests := []string{
			"PUT " + route + "/k0 1",
			"DELETE " + route + "/k1",
			"POST " + route + "/k2/increment",
			fmt.Sprintf(`POST /v1/transactions {"do":[{"put":{"table":%[1]q,"key":"k2","value":1}},{"put":{"table":%[1]q,"key":"k3","value":1}}]}`, name),
		}
		send := func() (replies []string) {
			for i, request := range requests {
				w := g.Send(i%2, request, fmt.Sprintf("Idempotency-Key: move-%d-%d", round, i))
				if w.Code >= 300 {
					t.Fatalf("%s: %d %s", request, w.Code, w.Body)
				}
				replies = append(replies, w.Header().Get("ETag")+w.Body.String())
			}
			e, err := g.Heap().Idempotent(message.ClientID{1, byte(round)}).PutDocument(g.ctx, "docs/d", &client.Document{}, client.AnyVersion)
			check(t, err)
			return append(replies, fmt.Sprint(e.Rev))
		}
		first := send()
		g.moveAll(t, name, to)
		g.moveAll(t, "docs", to)
		g.fill(t, name, 4, 7)
		check(t, g.Heap().DropDocument(g.ctx, "docs/d", client.AnyVersion))
		if second := send(); strings.Join(second, "\n") != strings.Join(first, "\n") {
			t.Errorf("the retries got %q, but the first attempts got %q", second, first)
		}
		for i := range 4 {
			if v, err := client.TableOf[string, int](g.Heap(), name).Get(g.ctx, fmt.Sprint("k", i)); v != 7 || err != nil {
				t.Errorf("a retry has changed k%d: %d, %v", i, v, err)
			}
		}
		if _, _, err := g.Heap().Document(g.ctx, "docs/d"); message.CodeOf(err) != message.Missing {
			t.Errorf("a retry has created the document again: %v", err)
		}
	}
	// A transaction that follows redirects in its first attempt is repeated after another move.
	stale, moved := g.Dial(0), false
	onRequests(stale, func(m *message.Message) {
		if m.Op == message.CHANGE && !moved {
			moved = true
			if err := g.Heap().MoveSlots(g.ctx, name, everySlot(2), 1); err != nil {
				t.Error(err)
			}
		}
	})
	var tx client.Transaction
	for i := range 20 {
		tx.Do = append(tx.Do, client.TxChange{Kind: client.TxPut, Table: name, Key: fmt.Sprint("k", i), Data: []byte("8")})
	}
	_, _, err := stale.Idempotent(message.ClientID{2}).Transact(g.ctx, tx)
	check(t, err)
	g.moveAll(t, name, 2)
	g.fill(t, name, 20, 100)
	_, _, err = g.Heap().Idempotent(message.ClientID{2}).Transact(g.ctx, tx)
	check(t, errors.Join(err, audit(g.ctx, g.Heap(), name, 20)))
}

func (g grown) testChunks(t *testing.T, name string) {
	h, value := g.Dial(0), bytes.Repeat([]byte("0123456"), 300_000)
	row, err := h.TableLoad(g.ctx, name, "", bytes.NewReader(value), client.AnyVersion)
	check(t, err)
	g.moveAll(t, name, 3)
	var got bytes.Buffer
	if _, err := h.TableSave(g.ctx, name, row.Key, &got); err != nil || !bytes.Equal(got.Bytes(), value) {
		t.Errorf("read %d of %d bytes: %v", got.Len(), len(value), err)
	}
}

// interrupt starts a move to company 3, and calls f when the mover is about to send a request for the first time.
func (g grown) interrupt(ctx context.Context, name string, at message.Op, f func()) error {
	mover, done := g.Dial(0), false
	onRequests(mover, func(m *message.Message) {
		if m.Op == at && !done {
			done = true
			f()
		}
	})
	return mover.MoveSlots(ctx, name, everySlot(1), 3)
}

// Reads go on while a batch is prepared or committed but not applied, and a mover that is cancelled leaves no locks.
func (g grown) testKilledMover(t *testing.T, name string) {
	g.fill(t, name, 8, 100)
	for _, step := range []message.Op{message.CHANGE, message.COMMITPREPARED} {
		ctx, cancel := context.WithCancel(g.ctx)
		err := g.interrupt(ctx, name, step, func() {
			for i := range 8 {
				if v, err := client.TableOf[string, int](g.Heap(), name).Get(g.ctx, fmt.Sprint("k", i)); v != 100 || err != nil {
					t.Errorf("before the mover's %s, k%d is %d, %v", step, i, v, err)
				}
			}
			cancel()
		})
		if cancel(); err != nil && message.CodeOf(err) != message.Canceled {
			t.Error(err)
		}
		g.fill(t, name, 8, 100)
	}
	g.moveAll(t, name, 3)
	check(t, audit(g.ctx, g.Heap(), name, 8))
}

func (g grown) testDrop(t *testing.T, name string) {
	g.fill(t, name, 2500, 1) // more than one batch
	table := g.table(t, name)
	var dropErr error
	err := g.interrupt(g.ctx, name, message.FINISH, func() { dropErr = g.Heap().DropTable(g.ctx, name) })
	if check(t, dropErr); message.CodeOf(err) != message.Missing {
		t.Errorf("the move returned %v, want Missing", err)
	}
	if left := g.stored(t, table); len(left) > 0 {
		t.Errorf("%d keys are left, such as %q", len(left), left[0].Key)
	}
}

// A company loses its record, as if a recovery had rolled it back. Its clients repair the circle of redirects.
func (g grown) testLostArrival(t *testing.T, name string) {
	g.moveAll(t, name, 4)
	g.loseRecord(t, name, 4)
	g.fill(t, name, 8, 100)
	check(t, audit(g.ctx, g.Dial(0).Heap, name, 8))
}

// After a restore, a client still has the slot map of a move that the restored companies have never seen.
func (g grown) testRestore(t *testing.T, name string) {
	g.fill(t, name, 8, 100)
	snapshot, err := g.Heap().Snap(g.ctx, "")
	check(t, err)
	g.moveAll(t, name, 4)
	ahead := g.Dial(0)
	last, err := ahead.TablePut(g.ctx, name, "k0", json.RawMessage("5"), client.AnyVersion)
	check(t, err)
	_, err = g.Heap().Restore(g.ctx, snapshot.ID)
	check(t, err)
	row, err := ahead.TablePut(g.ctx, name, "k0", json.RawMessage("100"), client.ExistingVersion)
	if check(t, err); row.Version <= last.Version {
		t.Errorf("the version went back from %d to %d", last.Version, row.Version)
	}
	check(t, audit(g.ctx, g.Heap(), name, 8))
	g.moveAll(t, name, 3)
	check(t, audit(g.ctx, ahead.Heap, name, 8))
}

// loseRecord removes a table's placement record from a company, and returns its key.
func (g grown) loseRecord(t *testing.T, name string, c message.CompanyID) []byte {
	t.Helper()
	id, _ := hex.DecodeString(g.table(t, name).ID)
	m := message.New(message.CHANGE)
	m.Company, m.Data = c, message.AppendItem(nil, &message.Item{Kind: message.DropKey, Key: slots.RecordKey(string(id))})
	m.Client, m.Seq, m.Low = message.ClientID{3}, 1, 1
	reply := make(chan *message.Message, 1)
	for _, n := range g.Nodes {
		if testcluster.Private[*owner.Host](n).Replica(c) != nil {
			n.Handle(m, func(a *message.Message) { reply <- a })
		}
	}
	check(t, (<-reply).Err())
	return slots.RecordKey(string(id))
}

// The snapshot has a source that has forgotten a move, as after a recovery, so two companies own its slots. No client notices that.
func (g grown) testRestoreBeforeRepair(t *testing.T, name string) {
	g.moveAll(t, name, 4)
	record := g.loseRecord(t, name, 1)
	snapshot, err := g.Heap().Snap(g.ctx, "")
	check(t, err)
	_, err = g.Heap().Restore(g.ctx, snapshot.ID)
	check(t, err)
	g.Wait("the repair of the source's record", func() (repaired bool) {
		g.leader(1, func(x *company.Company) { repaired = len(x.Keys(string(record), string(record)+"\x00", 1)) > 0 })
		return repaired
	})
}

// A company appears in the directory before it has a capacity. A table that is created in between must still accept keys.
func TestNewCompanyAcceptsKeysAtOnce(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.NewAPI(t, 3)
		ctx, heap := t.Context(), c.Dial(0).Heap
		directory := func() *message.Directory { return testcluster.Must[*message.Directory](t)(heap.Directory(ctx)) }
		founded := message.CompanyID(len(directory().Companies))
		c.Join(1)
		for directory().Company(founded) == nil {
			time.Sleep(time.Millisecond)
		}
		c.Do(t, `PUT /v1/tables/early {"keys":"text","type":"text"}`)
		table := client.TableOf[string, string](heap, "early")
		var puts sync.WaitGroup
		for i := range 64 {
			puts.Go(func() {
				if err := table.Put(ctx, fmt.Sprint(i), "v"); err != nil {
					t.Error(err)
				}
			})
		}
		puts.Wait()
	})
}
