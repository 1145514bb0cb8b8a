package integration_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// move sends every step-th slot of a table, starting at first, to a company.
func (f prefixFixture) move(name string, first, step int, to message.CompanyID) error {
	d, err := f.h.Decided(f.ctx)
	if err != nil {
		return err
	}
	var slots []int
	for slot := first; slot < d.Table(name).SlotCount(); slot += step {
		slots = append(slots, slot)
	}
	return f.h.MoveSlots(f.ctx, name, slots, to)
}

// expectNumbers checks that a listing in small pages has the keys of numbers, each once and in order.
func (f prefixFixture) expectNumbers(ctx context.Context, h *client.Heap, name, prefix string, n int) error {
	i := 0
	for row, err := range h.TableRows(ctx, name, client.TableQuery{Prefix: prefix, Limit: 70, Values: true}) {
		if err != nil {
			return err
		}
		if want := fmt.Sprintf("%s%05d", prefix, i); row.Key != want || string(row.Value) != fmt.Sprint(i) {
			return fmt.Errorf("row %d is %s=%s, want the key %s", i, row.Key, row.Value, want)
		}
		i++
	}
	if i != n {
		return fmt.Errorf("listed %d keys, want %d", i, n)
	}
	return nil
}

// Listings, counts and removals miss no key and repeat none when a table has grown beyond the companies that a client knows, and
// while its slots move back and forth.
func TestPrefixesWhileSlotsMove(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const n = 150
		api := testcluster.NewAPI(t, 1, testcluster.Companies(1))
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		f := prefixFixture{t, ctx, api, api.Heap()}
		table := f.numbers("m", map[string]int{"a": n, "stale": 40, "keyed": 40, "tx": 40, "r": 600})

		inTx := func(h *client.Heap, run func(tx *client.Tx) (uint64, error)) (n uint64, err error) {
			err = h.Atomically(ctx, func(tx *client.Tx) (err error) {
				n, err = run(tx)
				return err
			})
			return n, err
		}
		stale := map[string]func(h *client.Heap){
			"list":   func(h *client.Heap) { f.check(f.expectNumbers(ctx, h, "m", "a", n)) },
			"count":  func(h *client.Heap) { f.is(n)(h.TableCount(ctx, "m", "a")) },
			"remove": func(h *client.Heap) { f.is(40)(h.TableRemovePrefix(ctx, "m", "stale")) },
			"remove in a transaction": func(h *client.Heap) {
				f.is(40)(inTx(h, func(tx *client.Tx) (uint64, error) {
					if _, err := h.TablePut(tx, "m", "tx00007", []byte("1"), client.AnyVersion); err != nil { // assigned to the old company
						return 0, err
					}
					return h.TableRemovePrefix(tx, "m", "tx")
				}))
			},
		}
		clients := map[string]*client.Conn{}
		for name := range stale {
			clients[name] = api.Dial(0)
		}

		// A transaction finds a range empty. Then the table grows, and a key appears in a company that the transaction has not read.
		early, grown := api.Dial(0).Heap, false
		f.is(1)(inTx(early, func(tx *client.Tx) (uint64, error) {
			count, err := early.TableCount(tx, "m", "phantom")
			if grown || err != nil {
				return count, err
			}
			grown = true
			api.Join(1)
			api.Join(2)
			api.Wait("two new companies with free space", func() bool {
				all, err := f.h.Companies(ctx)
				return err == nil && len(all) == 4 && all[2].Room > 0 && all[3].Room > 0
			})
			f.check(f.move("m", 0, 2, 2))
			f.check(f.move("m", 1, 2, 3))
			return count, table.Put(ctx, "phantom", 1)
		}))
		f.check(table.Remove(ctx, "phantom"))
		for name, run := range stale {
			var redirects atomic.Int64
			clients[name].SetTrace(func(e client.Event) {
				if e.Message != nil && e.Message.Status == message.Elsewhere {
					redirects.Add(1)
				}
			})
			if run(clients[name].Heap); redirects.Load() == 0 {
				t.Errorf("%s: the client's directory was not stale", name)
			}
		}

		var stop atomic.Bool
		var moves atomic.Int64
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop.Store(true)
		wg.Go(func() {
			for i := 0; !stop.Load(); i++ {
				if err := f.move("m", i%2, 2, message.CompanyID(1+i%3)); err != nil {
					t.Error(err)
					stop.Store(true)
				}
				moves.Add(1)
			}
		})
		h := clients["list"].Heap
		f.is(40)(h.Idempotent(message.ClientID{3}).TableRemovePrefix(ctx, "m", "keyed"))
		for i := 0; (i < 6 || moves.Load() < 4) && !stop.Load(); i++ {
			f.check(f.expectNumbers(ctx, h, "m", "a", n))
			f.is(n)(h.TableCount(ctx, "m", "a"))
			f.is(n)(inTx(h, func(tx *client.Tx) (uint64, error) { return h.TableCount(tx, "m", "a") }))
			if i < 6 {
				f.is(100)(h.TableRemovePrefix(ctx, "m", fmt.Sprint("r00", i)))
			}
		}
		f.is(n)(table.Count(ctx))
	})
}
