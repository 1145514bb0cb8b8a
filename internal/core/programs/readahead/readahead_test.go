package readahead

import (
	"math/rand/v2"
	"testing"
)

const testWindow = 64

// memory is a pager that never evicts, and whose prefetches arrive at once.
type memory struct {
	Tracker
	resident           map[int]bool
	faults, prefetched int
}

func (m *memory) touch(t *testing.T, page int) {
	if m.resident == nil {
		m.resident = map[int]bool{}
	}
	if m.resident[page] {
		return
	}
	m.resident[page] = true
	m.faults++
	plan := m.Miss(page, testWindow)
	if plan.Count > 2*testWindow { // READAHEAD2
		t.Fatalf("a fault on page %d plans %+v", page, plan)
	}
	for p := range plan.Pages() {
		m.resident[p] = true
		m.prefetched++
	}
}

func TestInterleavedScansFaultOncePerWindow(t *testing.T) {
	const pages = 10_000
	for _, strides := range [][]int{{1}, {-1}, {7}, {-300}, {1, 1, 1}, {1, -1, 16}} {
		var m memory
		for i := range pages {
			for scan, stride := range strides {
				m.touch(t, (scan*scan+1)*100_000_007+i*stride)
			}
		}
		if most := len(strides) * (pages/testWindow + 10); m.faults > most || m.prefetched > len(strides)*(pages+2*testWindow) {
			t.Errorf("strides %v: %d faults (at most %d), %d pages prefetched", strides, m.faults, most, m.prefetched)
		}
	}
}

func TestScanContinuesOverResidentPages(t *testing.T) {
	dice, m := rand.New(rand.NewPCG(1, 2)), memory{resident: map[int]bool{}}
	for page := range 10_000 {
		m.resident[page] = dice.IntN(2) == 0
	}
	for page := range 10_000 {
		m.touch(t, page)
	}
	if m.faults > 2*10_000/testWindow {
		t.Errorf("%d faults", m.faults)
	}
}

// READAHEAD1, also after a scan has left a large window behind.
func TestRandomFaultsPrefetchLittle(t *testing.T) {
	for seed := range uint64(10) {
		dice := rand.New(rand.NewPCG(seed, 0))
		var m memory
		for page := range 2000 {
			m.touch(t, page)
		}
		m.faults, m.prefetched = 0, 0
		for range 10_000 {
			clear(m.resident)
			m.touch(t, dice.IntN(5000))
		}
		if m.prefetched > m.faults/4 {
			t.Errorf("seed %d: %d faults prefetched %d pages", seed, m.faults, m.prefetched)
		}
	}
}
