package company

import (
	"dmalloc/block"
)

// checkMap compares a company's map, which is made from its records, with the allocator's free list and the status.
func checkMap(t fataler, c *Company) {
	t.Helper()
	m := c.MapSource().Map()
	end := c.cfg.firstAddr()
	for _, r := range m.Ranges {
		free, _ := c.space.Contains(r.Address)
		if r.Address != end || r.IsHole() != (free == block.Extent{Addr: r.Address, Size: r.Length}) {
			t.Fatal("after", end, "the map has", r, "and the free list has", free)
		}
		end = r.End()
	}
	total, status := m.Total(), c.Status()
	if total.HoleBytes+uint64(c.cfg.Limit-end) != c.space.Free() || m.Allocations != status.Count || m.LargestFree != status.LargestFree {
		t.Fatal("the map has", m, "but", c.space.Free(), "bytes are free, and the status is", status)
	}
	if want := total.ArenaBytes - c.tables.space.Free() + c.tables.keyBytes; m.TableBytes != want {
		t.Fatal("the map has", m.TableBytes, "bytes of tables, want", want)
	}
}
