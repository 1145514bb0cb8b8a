package integration_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// Accounts lie in several companies. Whatever clients move between them, whoever reads all at once finds the same sum.
func TestTransactions(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		const each = 100
		accounts := fixture.NewCounters(ctx, t, c.Heap())
		for _, a := range accounts {
			testcluster.Must[uint64](t)(c.Heap().FetchAdd(ctx, a, each))
		}
		total := func(heap *client.Heap) (sum uint64, err error) {
			err = heap.Atomically(ctx, func(tx *client.Tx) error {
				sum = 0
				for _, a := range accounts {
					n, err := tx.Load(a)
					if err != nil {
						return err
					}
					sum += n
				}
				return nil
			})
			return sum, err
		}
		errPoor := errors.New("too little")
		var kept message.Addr
		for _, fail := range []error{errPoor, nil} {
			err := c.Heap().Atomically(ctx, func(tx *client.Tx) error {
				a, err := tx.Malloc(100)
				if err == nil {
					err = tx.WriteAt([]byte("hello"), a)
				}
				if p := make([]byte, 5); err == nil && (tx.ReadAt(p, a) != nil || string(p) != "hello") {
					t.Errorf("a transaction reads %q from what it wrote", p)
				}
				kept = a
				return errors.Join(err, fail)
			})
			if !errors.Is(err, fail) {
				t.Fatal(err)
			}
			if _, err := c.Heap().Lookup(ctx, kept); (err == nil) != (fail == nil) {
				t.Errorf("after %v: %v", fail, err)
			}
		}
		if got := fixture.TextAt(ctx, t, c.Nodes[1].Heap(), kept, 5); got != "hello" {
			t.Errorf("it has %q", got)
		}
		// A transaction whose context has ended before it did anything has nothing to commit, and has not succeeded for that.
		over, end := context.WithCancel(ctx)
		if err := c.Heap().Atomically(over, func(*client.Tx) error { end(); return errPoor }); !errors.Is(err, errPoor) {
			t.Errorf("a transaction that failed as its context ended gives %v", err)
		}
		end()
		var wg sync.WaitGroup
		for id, n := range c.Nodes {
			wg.Go(func() {
				dice := rand.New(rand.NewPCG(uint64(id), 1))
				for range 40 {
					from, to := dice.IntN(len(accounts)), dice.IntN(len(accounts))
					err := n.Heap().Atomically(ctx, func(tx *client.Tx) error {
						had, err := tx.Load(accounts[from])
						if err != nil {
							return err
						}
						if had < 7 {
							return errPoor
						}
						if err := tx.Store(accounts[from], had-7); err != nil {
							return err
						}
						return tx.Add(accounts[to], 7)
					})
					if err != nil && !errors.Is(err, errPoor) {
						t.Errorf("node %s: %v", id, err)
						return
					}
				}
			})
		}
		for range 20 {
			if sum, err := total(c.Heap()); err != nil || sum != uint64(each*len(accounts)) {
				t.Errorf("%d in all, %v", sum, err)
			}
		}
		wg.Wait()
		if sum, err := total(c.Heap()); err != nil || sum != uint64(each*len(accounts)) {
			t.Errorf("%d in all at the end, %v", sum, err)
		}
	})
}
