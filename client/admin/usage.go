package admin

import "dmalloc/message"

// Usage returns the bytes that each of the companies occupies. It omits those of which no owner has answered.
func Usage(companies []Company) map[message.CompanyID]uint64 {
	used := map[message.CompanyID]uint64{}
	for _, c := range companies {
		if c.Alive > 0 || c.Used > 0 {
			used[c.ID] = max(c.Used, c.Occupied)
		}
	}
	return used
}
