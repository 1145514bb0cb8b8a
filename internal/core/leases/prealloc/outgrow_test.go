package prealloc

import (
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A company restored from a snapshot does not know its earlier runs, so the node must stop handing out their blocks.
func TestOutgrowDropsOlderRuns(t *testing.T) {
	w := &world{t: t, c: company.New(company.Config{ID: 1, Base: message.CompanyID(1).Base(), Limit: message.CompanyID(1).Limit(), Capacity: 1 << 20}),
		stock: New(16), session: 1, file: map[uint64]uint64{}, owned: map[message.Addr]bool{}}
	ask := func() {
		w.now += Burst / 2
		w.stock.Take(32, w.now)
		w.now += Burst / 2
		w.stock.Take(32, w.now)
		for w.due(); len(w.inFlight) > 0; w.due() {
			w.arrive(0, false)
			w.now += retryDelay
		}
	}
	ask()
	out, ok, _ := w.stock.Take(32, w.now)
	if !ok {
		t.Fatal("no run was reserved")
	}
	w.stock.DropGeneration(2, out.Number+1)
	w.stock.DropGeneration(1, out.Number)
	if _, ok, _ := w.stock.Take(32, w.now); !ok {
		t.Error("a run of this generation, or of another company, is forgotten")
	}
	w.stock.DropGeneration(1, out.Number+1)
	if x, ok, _ := w.stock.Take(32, w.now); ok {
		t.Errorf("%+v is handed out", x)
	}
	if x := w.stock.Stats(); x.Runs != 0 {
		t.Errorf("%+v", x)
	}
	ask()
	if _, ok, _ := w.stock.Take(32, w.now); !ok {
		t.Error("no new run was requested")
	}
}
