package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/commit"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// startNode starts one node that owns several companies, and returns it with the test's context.
func startNode(t *testing.T, companies int) (context.Context, *testcluster.Cluster) {
	t.Helper()
	c := testcluster.New(t, 1, testcluster.Companies(companies))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx, c
}

// makeTable creates a table with text keys and integer values.
func makeTable(ctx context.Context, t *testing.T, h *client.Conn, name string) {
	t.Helper()
	_, err := h.MakeTable(ctx, message.Table{Name: name, Key: "text", Types: []json.RawMessage{json.RawMessage(`"int"`)}})
	check(t, err)
}

// keyStore is a table or a namespace, as far as listings are concerned.
type keyStore struct {
	put, remove func(ctx context.Context, key string) error
	list        func(ctx context.Context) ([]string, error)
}

func tableStore(h *client.Heap, name string) keyStore {
	table := client.TableOf[string, int](h, name)
	return keyStore{func(ctx context.Context, key string) error { return table.Put(ctx, key, 1) }, table.Remove,
		func(ctx context.Context) (keys []string, err error) {
			rows, _, err := h.TableList(ctx, name, "", 1000)
			for _, r := range rows {
				keys = append(keys, r.Key)
			}
			return keys, err
		}}
}

func namespaceStore(h *client.Heap, name string) keyStore {
	return keyStore{
		func(ctx context.Context, id string) error {
			_, err := h.PutDocument(ctx, name+"/"+id, &client.Document{}, client.AnyVersion)
			return err
		},
		func(ctx context.Context, id string) error { return h.DropDocument(ctx, name+"/"+id, client.AnyVersion) },
		func(ctx context.Context) (ids []string, err error) {
			rows, _, err := h.Documents(ctx, name, "", 1000)
			for _, r := range rows {
				ids = append(ids, r.ID)
			}
			return ids, err
		}}
}

// move replaces one key by another in a transaction.
func (s keyStore) move(ctx context.Context, h *client.Heap, from, to string) error {
	return h.Atomically(ctx, func(tx *client.Tx) error {
		if err := s.remove(tx, from); err != nil {
			return err
		}
		return s.put(tx, to)
	})
}

// Writers keep replacing their one key by another. Every listing finishes and shows exactly one key of each writer.
func TestListingUnderSteadyTransactions(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	const writers, listings = 12, 25
	for _, kind := range []string{"table", "cluster", message.PagerLive} {
		testcluster.Subtest(t, kind, func(t *testing.T) {
			ctx, c := startNode(t, 4)
			h := c.Dial(0)
			store := tableStore(h.Heap, "s")
			if kind == "table" {
				makeTable(ctx, t, h, "s")
			} else {
				testcluster.Must[message.Table](t)(h.MakeNamespace(ctx, "s", message.Pager{Kind: kind}))
				store = namespaceStore(h.Heap, "s")
			}
			var stop atomic.Bool
			var wg sync.WaitGroup
			defer wg.Wait()
			defer stop.Store(true)
			moved := make(chan struct{})
			for w := range writers {
				key := func(i int) string { return fmt.Sprintf("%c%d", 'a'+w, i%5) }
				check(t, store.put(ctx, key(0)))
				wg.Go(func() {
					for i := 0; !stop.Load(); i++ {
						time.Sleep(pace)
						if err := store.move(ctx, h.Heap, key(i), key(i+1)); err != nil {
							t.Error(err)
							return
						}
						select {
						case moved <- struct{}{}:
						default:
						}
					}
				})
			}
			for range slow.Rounds(listings) {
				select {
				case <-moved: // the writers make progress, too
				case <-ctx.Done():
					t.Fatal("the writers are stuck")
				}
				keys := testcluster.Must[[]string](t)(store.list(ctx))
				if len(keys) != writers || len(slices.CompactFunc(slices.Clone(keys), func(a, b string) bool { return a[0] == b[0] })) != writers {
					t.Fatalf("the listing shows half of a transaction: %v", keys)
				}
			}
		})
	}
}

// onRequests calls f with each request of a client before it is sent, one at a time.
func onRequests(h *client.Conn, f func(m *message.Message)) {
	turn := make(chan struct{}, 1) // not a mutex, because f may wait for the network
	h.SetTrace(func(e client.Event) {
		if m := e.Message; m != nil && m.Op != message.OK {
			turn <- struct{}{}
			defer func() { <-turn }()
			f(m)
		}
	})
}

// Writes outside the page do not make a listing take locks.
func TestListingOfAQuietPageWritesNothing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 3)
		h, writer := c.Dial(0), c.Dial(0)
		makeTable(ctx, t, writer, "s")
		store := tableStore(writer.Heap, "s")
		for _, key := range []string{"a", "b", "c"} {
			check(t, store.put(ctx, key))
		}
		writes := 0
		onRequests(h, func(m *message.Message) {
			if writes++; m.Op.Logged() {
				t.Errorf("the listing sent %s", m.Op)
			} else if err := store.put(ctx, fmt.Sprint("z", writes)); err != nil {
				t.Error(err)
			}
		})
		if rows, next, err := h.TableList(ctx, "s", "", 2); err != nil || len(rows) != 2 || next != "c" {
			t.Errorf("got %v, next %q, %v", rows, next, err)
		}
	})
}

// A listing that has lost a lock starts again, and leaves no lock behind.
func TestListingNoticesAnExpiredLock(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		h, writer := c.Dial(0), c.Dial(0)
		makeTable(ctx, t, writer, "s")
		store := tableStore(writer.Heap, "s")
		check(t, store.put(ctx, "0"))
		var locks []*message.Message
		moves, expired := 0, false
		onRequests(h, func(m *message.Message) {
			var err error
			switch {
			case m.Op == message.PREPARE:
				locks = append(locks, m)
				return
			case m.Op == message.COMMITPREPARED && !expired:
				expired = true
				for _, l := range locks { // as the owners do after two seconds
					if err = commit.Settle(ctx, writer.RPC, l.Company, message.CompanyID(l.Value), l.Txn); err != nil {
						t.Error(err)
					}
				}
			case m.Op != message.LOOK || len(locks) > 0:
				return
			}
			if err = store.move(ctx, writer.Heap, fmt.Sprint(moves), fmt.Sprint(moves+1)); err != nil {
				t.Error(err)
			}
			moves++
		})
		if keys := testcluster.Must[[]string](t)(tableStore(h.Heap, "s").list(ctx)); !expired || !slices.Equal(keys, []string{fmt.Sprint(moves)}) {
			t.Errorf("after %d moves the listing has %v; it took locks: %t", moves, keys, expired)
		}
		for company := message.CompanyID(1); company <= 2; company++ {
			if prepared := testcluster.Must[*message.Message](t)(writer.RPC.Forward(ctx, company, message.New(message.LOOK))).Data; len(prepared) > 0 {
				t.Errorf("company %s still has a lock", company)
			}
		}
	})
}

// A listing finishes although a key on its page expires before every validation.
func TestListingUnderSteadyExpiry(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		h, writer := c.Dial(0), c.Dial(0)
		makeTable(ctx, t, writer, "s")
		const keys = 20
		for i := range keys {
			check(t, client.TableOf[string, int](writer.Heap, "s").PutTTL(ctx, fmt.Sprint(i), 1, time.Duration(i+1)*time.Hour))
		}
		var skew time.Duration
		onRequests(h, func(m *message.Message) {
			if m.Op == message.LOOK {
				skew += time.Hour
				c.Any().SetFaults(faults.View{Clock: skew})
			}
		})
		listed := testcluster.Must[[]string](t)(tableStore(h.Heap, "s").list(ctx))
		if expired := int(skew / time.Hour); len(listed) == 0 || len(listed) != keys-expired {
			t.Errorf("the listing has %d keys after %d of %d have expired", len(listed), expired, keys)
		}
	})
}

// Pages that exceed one message are complete and in order, although a key on them changes before every validation.
func TestListingOfLargeBusyPages(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		for _, companies := range []int{1, 2} {
			ctx, c := startNode(t, companies)
			h, writer := c.Dial(0), c.Dial(0)
			makeTable(ctx, t, writer, "s")
			store := tableStore(writer.Heap, "s")
			var want []string
			for range 6 {
				check(t, writer.Atomically(ctx, func(tx *client.Tx) error {
					for range 300 {
						want = append(want, fmt.Sprintf("%04d%s", len(want), strings.Repeat("k", 900)))
						check(t, store.put(tx, want[len(want)-1]))
					}
					return nil
				}))
			}
			locked := false
			onRequests(h, func(m *message.Message) {
				if locked = locked || m.Op == message.PREPARE; m.Op == message.LOOK && !locked {
					if err := store.put(ctx, want[0]); err != nil {
						t.Error(err)
					}
				}
			})
			var got []string
			for key, err := range client.TableOf[string, int](h.Heap, "s").Keys(ctx, "0") {
				check(t, err)
				got = append(got, key)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%d companies: got %d keys, want %d", companies, len(got), len(want))
			}
		}
	})
}

// A transaction that has removed a whole page still lists the keys after it.
func TestListingInATransactionSkipsItsRemovals(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		h := c.Dial(0)
		makeTable(ctx, t, h, "s")
		store := tableStore(h.Heap, "s")
		for _, key := range []string{"a", "b", "c"} {
			check(t, store.put(ctx, key))
		}
		check(t, h.Atomically(ctx, func(tx *client.Tx) error {
			check(t, store.remove(tx, "a"))
			check(t, store.remove(tx, "b"))
			rows, _, err := h.TableList(tx, "s", "", 1)
			if len(rows) != 1 || rows[0].Key != "c" {
				t.Errorf("got %v, want c", rows)
			}
			return err
		}))
	})
}
