package drill

import (
	"context"
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// fakeBank runs transactions on a fakeCluster.
type fakeBank struct {
	h   *fakeHeap
	bug string // the injected bug, if any
}

// fakeTx writes in place, and remembers the old values for a rollback.
type fakeTx struct {
	w    *fakeCluster
	done []message.Addr
	was  map[message.Addr]uint64
}

func (x *fakeTx) Load(a message.Addr) (uint64, error) {
	b, err := x.w.find(a, 8)
	if err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint64(b), nil
}

func (x *fakeTx) Store(a message.Addr, n uint64) error {
	b, err := x.w.find(a, 8)
	if err != nil {
		return err
	}
	if _, had := x.was[a]; !had {
		x.done, x.was[a] = append(x.done, a), binary.LittleEndian.Uint64(b)
	}
	binary.LittleEndian.PutUint64(b, n)
	return nil
}

func (x *fakeTx) Add(a message.Addr, delta uint64) error {
	n, err := x.Load(a)
	if err != nil {
		return err
	}
	return x.Store(a, n+delta)
}

func (b fakeBank) Atomically(ctx context.Context, f func(tx Tx) error) error {
	return b.h.act(ctx, func() error {
		x := &fakeTx{w: b.h.w, was: map[message.Addr]uint64{}}
		err := f(x)
		wrong := err == nil && len(x.done) == 3 && b.h.w.hit(10) // a transfer: from, to, and the teller's word
		for i, a := range x.done {
			is, _ := x.Load(a)
			switch {
			case err != nil, wrong && b.bug == "drops it", wrong && b.bug == "does half" && i == 0:
				_ = x.Store(a, x.was[a])
			case wrong && b.bug == "does it twice" && i < 2:
				_ = x.Store(a, is+is-x.was[a])
			}
		}
		return err
	})
}

// The drill detects a transaction that is lost, partly applied or applied twice while nodes fail.
func TestBankWorkloadFindsBrokenTransactions(t *testing.T) {
	slow.Skip(t)
	for _, c := range []struct{ wrong, check string }{{"", ""}, {"drops it", history.Lost}, {"does half", history.Unsound}, {"does it twice", history.Twice}} {
		synctest.Test(t, func(t *testing.T) {
			w := newFakeCluster(5, correct)
			cluster, cfg := w.cluster(), testConfig()
			cfg.Companies = 3
			cluster.Bank = func(h Heap) Bank { return fakeBank{h.(*fakeHeap), c.wrong} }
			res, err := Run(t.Context(), cluster, cfg, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%q: %+v %v", c.wrong, *res.Bank, res.Findings)
			if c.wrong != "" {
				if res.OK() || res.Findings[0].Check != c.check {
					t.Errorf("%q: %s", c.wrong, res.Story())
				}
				return
			}
			if !res.OK() || res.Bank.Transfers < 100 || res.Bank.Counted < 100 || !strings.Contains(res.Story(), "the total was correct") {
				t.Error(res.Story())
			}
			if len(w.blocks) != 0 {
				t.Errorf("%d allocations are left", len(w.blocks))
			}
		})
	}
}
