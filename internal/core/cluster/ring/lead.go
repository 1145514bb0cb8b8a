package ring

import "dmalloc/message"

// Leadership describes one company for leader balancing.
type Leadership struct {
	Company  message.CompanyID
	Leader   message.NodeID
	Eligible []message.NodeID // eligible leaders (live voters that are not leaving), most preferred first
}

// NextTransfer returns the next leadership transfer that evens out the leaders, or false if there is none. The target leads at least two
// companies fewer than the source. Each transfer reduces the sum of the squares of the leader counts, so balancing terminates and
// never undoes a transfer. NextTransfer does not find improvements that need two transfers of which neither helps alone.
func NextTransfer(all []Leadership) (c message.CompanyID, to message.NodeID, ok bool) {
	leads := map[message.NodeID]int{}
	for _, x := range all {
		leads[x.Leader]++
	}

	largestGap := 1         // a transfer helps only if the gap is larger
	for _, x := range all { // ties go to the first company, and then to its most preferred owner
		for _, n := range x.Eligible {
			if gap := leads[x.Leader] - leads[n]; gap > largestGap {
				largestGap = gap
				c = x.Company
				to = n
				ok = true
			}
		}
	}
	return c, to, ok
}
