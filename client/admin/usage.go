package admin

import "dmalloc/message"

// Usage returns, for each company, the bytes of its capacity that it needs for its data. Callers use that to check whether the
// data still fits after nodes or replicas have changed. companies is the result of [AdminClient.Companies].
//
// A company whose owners are all unreachable is left out, because its usage is unknown and must not be taken for 0.
func Usage(companies []Company) map[message.CompanyID]uint64 {
	used := map[message.CompanyID]uint64{}
	for _, c := range companies {
		reported := c.Alive > 0 || c.Used > 0 // some owner has answered, or the usage is known anyway
		if reported {
			// Occupied counts partly used pages in full, so it exceeds Used if small allocations are scattered over many pages.
			used[c.ID] = max(c.Used, c.Occupied)
		}
	}
	return used
}
