package admin

import "dmalloc/message"

// Usage returns the bytes that each of the companies uses.
func Usage(companies []Company) map[message.CompanyID]uint64 {
	used := map[message.CompanyID]uint64{}
	for _, c := range companies {
		used[c.ID] = c.Used
	}
	return used
}
