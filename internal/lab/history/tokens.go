package history

import (
	"cmp"
	"fmt"
	"slices"

	"dmalloc/message"
)

// Grant is a lease that was granted to a client.
type Grant struct {
	Client       int
	Key          Key   // the cell in whose block the lease is
	Call, Return int64 // stamps of the recorder
	Lease        message.Lease
}

func (g Grant) String() string {
	return fmt.Sprintf("client %d's lease (%s, %d bytes at %s on node %s, requested at %s, granted by %s) has token %d",
		g.Client, g.Lease.Mode, g.Lease.Size, g.Lease.Address, g.Lease.Holder, seconds(g.Call), seconds(g.Return), g.Lease.Token)
}

// tokens checks HISTORY8: a lease that was requested after another was granted has the greater token. Otherwise a delayed write could
// be mistaken for one of the newer holder.
func tokens(grants []Grant) []Finding {
	var out []Finding
	find := func(g Grant, format string, args ...any) {
		out = append(out, Finding{Check: Leases, Key: "company " + g.Lease.Company.String(), Text: fmt.Sprintf(format, args...)})
	}
	companies := map[message.CompanyID][]Grant{}
	for _, g := range grants {
		companies[g.Lease.Company] = append(companies[g.Lease.Company], g)
	}
	for _, all := range companies {
		if a, b, same := twins(all); same {
			find(a, "duplicate fencing token: %s, and %s", a, b)
			continue
		}
		ended := slices.Clone(all)
		slices.SortFunc(ended, func(a, b Grant) int { return cmp.Compare(a.Return, b.Return) })
		slices.SortFunc(all, func(a, b Grant) int { return cmp.Compare(a.Call, b.Call) })
		var greatest *Grant // the greatest token among the leases granted before g was requested
		for _, g := range all {
			for len(ended) > 0 && ended[0].Return < g.Call {
				if greatest == nil || ended[0].Lease.Token > greatest.Lease.Token {
					greatest = &ended[0]
				}
				ended = ended[1:]
			}
			if greatest != nil && greatest.Lease.Token > g.Lease.Token {
				find(g, "fencing tokens did not increase: %s, but earlier %s", g, *greatest)
				break // one for each company is enough
			}
		}
	}
	slices.SortFunc(out, func(a, b Finding) int { return cmp.Compare(a.Key, b.Key) })
	return out
}

// twins finds two leases with the same token.
func twins(all []Grant) (a, b Grant, same bool) {
	seen := map[uint64]Grant{}
	for _, g := range all {
		if other, some := seen[g.Lease.Token]; some {
			return other, g, true
		}
		seen[g.Lease.Token] = g
	}
	return a, b, false
}
