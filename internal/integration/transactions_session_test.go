package integration_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

func wordsAt(ctx context.Context, t *testing.T, h *client.Heap, all []message.Addr) (sums []uint64) {
	t.Helper()
	for _, a := range all {
		sums = append(sums, testcluster.Must[uint64](t)(h.FetchAdd(ctx, a, 0)))
	}
	return sums
}

// A transaction over several companies that is asked for again with its id, by another client, is done once and answers the same.
func TestTransactOnce(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		words := fixture.NewCounters(ctx, t, c.Heap())
		list := client.Transaction{
			If: []client.TxCheck{{Address: words[0], Data: make([]byte, 8)}},
			Do: []client.TxChange{{Kind: client.TxMalloc, Size: 100}, {Of: 1, Address: 3, Data: []byte("hello")}, {Kind: client.TxAdd, Address: words[0], Delta: 5}},
		}
		for _, a := range words[1:] {
			list.Do = append(list.Do, client.TxChange{Kind: client.TxAdd, Address: a, Delta: 7})
		}
		id := message.ClientID{1, 2, 3}
		var at message.Addr
		for range 3 {
			for _, n := range c.Nodes {
				done, results, err := n.Heap().Idempotent(id).Transact(ctx, list)
				if err != nil {
					t.Fatal(err)
				}
				if at == 0 {
					at = *results[0].Address
				}
				if *results[0].Address != at || *results[1].Address != at+3 || done.Changes != len(list.Do) || len(done.Companies) < 2 {
					t.Errorf("%+v, %+v; it was at %s", done, results, at)
				}
			}
		}
		if got := fixture.TextAt(ctx, t, c.Heap(), at+3, 5); got != "hello" {
			t.Errorf("it has %q", got)
		}
		for i, got := range wordsAt(ctx, t, c.Heap(), words) {
			if want := map[bool]uint64{true: 5, false: 7}[i == 0]; got != want {
				t.Errorf("word %d is %d", i, got)
			}
		}
		_, _, err := c.Heap().Transact(ctx, list)
		failed, ok := err.(*client.FailedCheck)
		if !ok || failed.Check != 0 || message.CodeOf(err) != message.Conflict || !strings.Contains(err.Error(), "contains 5, not 0") {
			t.Errorf("a check that does not hold: %v", err)
		}
		free := client.Transaction{Do: []client.TxChange{{Kind: client.TxFree, Address: at}}}
		for range 2 {
			if _, _, err := c.Heap().Idempotent(message.ClientID{4}).Transact(ctx, free); err != nil {
				t.Error(err)
			}
		}
		if _, _, err := c.Heap().Transact(ctx, free); err == nil {
			t.Errorf("freed twice: %v", err)
		}
	})
}

// A session reads what it has changed, and others do not before it commits; if they change what it has read, nothing is done.
func TestSession(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Smoke(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		words, heap := fixture.NewCounters(ctx, t, c.Heap()), c.Heap()
		begin := func() *client.Session {
			t.Helper()
			s, err := heap.Begin(ctx)
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		for _, want := range []message.Code{message.Done, message.Conflict} {
			s := begin()
			before := wordsAt(ctx, t, heap, words[:1])[0]
			if _, swapped, err := s.CompareAndSwap(ctx, words[0], before, before+10); err != nil || !swapped {
				t.Fatal(err)
			}
			made, err := s.Malloc(ctx, 100, client.MallocOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if err := s.WriteAt(ctx, []byte("hello"), made.Address); err != nil {
				t.Fatal(err)
			}
			if err := s.Add(ctx, words[1], 1); err != nil {
				t.Fatal(err)
			}
			var word [8]byte
			if err := s.ReadAt(ctx, word[:], words[0]); err != nil || uint64(word[0]) != before+10 {
				t.Errorf("it reads %v of what it has changed, %v", word, err)
			}
			if got := wordsAt(ctx, t, heap, words[:1])[0]; got != before {
				t.Errorf("others read %d before it commits", got)
			}
			if want == message.Conflict {
				testcluster.Must[uint64](t)(heap.FetchAdd(ctx, words[0], 1))
			}
			done, err := s.Commit(ctx)
			if message.CodeOf(err) != want || want == message.Done && (done.Changes != 4 || len(done.Companies) != 2) {
				t.Errorf("want %s: %+v, %v", want, done, err)
			}
			if want == message.Conflict && !strings.Contains(err.Error(), "contained 10 when the transaction read it, but now contains 11") {
				t.Error(err)
			}
			if _, err := heap.Lookup(ctx, made.Address); (err == nil) != (want == message.Done) {
				t.Errorf("after %s its allocation: %v", want, err)
			}
		}
		s := begin()
		made, err := s.Malloc(ctx, 100, client.MallocOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Free(ctx, made.Address); err != nil {
			t.Fatal(err)
		}
		if err := s.WriteAt(ctx, []byte("x"), made.Address); message.CodeOf(err) != message.AlreadyFree {
			t.Errorf("a write to what it has freed: %v", err)
		}
		if err := s.Abort(ctx); err != nil {
			t.Error(err)
		}
		if _, err := heap.Lookup(ctx, made.Address); err == nil {
			t.Error("what an aborted session allocated stays")
		}
	})
}

// Tables are a part of a transaction: in a session, and in a list, whose answer has their versions.
func TestTransactTables(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := c.Heap()
		if _, err := heap.MakeTable(ctx, message.Table{Name: "accounts", Key: "text", Types: []json.RawMessage{json.RawMessage(`{"balance":"int"}`)}}); err != nil {
			t.Fatal(err)
		}
		list := client.Transaction{If: []client.TxCheck{{Table: "accounts", Key: "bob"}}}
		for _, key := range []string{"bob", "alice", "carol", "dave"} {
			list.Do = append(list.Do, client.TxChange{Kind: client.TxPut, Table: "accounts", Key: key, Data: []byte(`{"balance":5}`)})
		}
		for range 2 {
			_, results, err := heap.Idempotent(message.ClientID{7}).Transact(ctx, list)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range results {
				if row, err := heap.TableGet(ctx, "accounts", r.Key); err != nil || r.Version != row.Version {
					t.Errorf("%+v, and the table says %+v, %v", r, row, err)
				}
			}
		}
		if _, _, err := heap.Transact(ctx, list); message.CodeOf(err) != message.Conflict || !strings.Contains(err.Error(), "if[0]: accounts/bob already exists, with version ") {
			t.Error(err)
		}
		s := testcluster.Must[*client.Session](t)(heap.Begin(ctx))
		for _, want := range []string{`{"balance":5}`, `{"balance":7}`} {
			tx := testcluster.Must[*client.Tx](t)(s.Tx(ctx))
			if row, err := heap.TableGet(tx, "accounts", "alice"); err != nil || string(row.Value) != want {
				t.Errorf("it reads %s, %v; want %s", row.Value, err, want)
			}
			testcluster.Must[client.TableRow](t)(heap.TablePut(tx, "accounts", "alice", []byte(`{"balance":7}`), client.AnyVersion))
		}
		testcluster.Must[client.TableRow](t)(heap.TablePut(ctx, "accounts", "alice", []byte(`{"balance":1}`), client.AnyVersion))
		if _, err := s.Commit(ctx); message.CodeOf(err) != message.Conflict || !strings.Contains(err.Error(), "accounts/alice was modified") {
			t.Error(err)
		}
	})
}
