package history

import (
	"cmp"
	"fmt"
	"maps"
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
	lease := g.Lease
	return fmt.Sprintf("client %d's lease (%s, %d bytes at %s on node %s, requested at %s, granted by %s) has token %d",
		g.Client, lease.Mode, lease.Size, lease.Address, lease.Holder, seconds(g.Call), seconds(g.Return), lease.Token)
}

// tokens checks HISTORY8: a lease that was requested after another was granted has the greater token. Otherwise a delayed write could
// be mistaken for one of the newer holder.
func tokens(grants []Grant) []Finding {
	var out []Finding
	companies := map[message.CompanyID][]Grant{}
	for _, g := range grants {
		companies[g.Lease.Company] = append(companies[g.Lease.Company], g)
	}

	for _, id := range slices.Sorted(maps.Keys(companies)) {
		if text := wrongToken(companies[id]); text != "" { // one for each company is enough
			out = append(out, Finding{Check: Leases, Key: "company " + id.String(), Text: text})
		}
	}
	return out
}

// wrongToken describes two of a company's leases whose tokens are equal or in the wrong order, or returns "".
func wrongToken(all []Grant) string {
	slices.SortFunc(all, func(a, b Grant) int { return cmp.Compare(a.Lease.Token, b.Lease.Token) })
	latest := all[0] // among the leases with a smaller token than g, the one that was requested last
	for i, g := range all[1:] {
		previous := all[i]
		switch {
		case g.Lease.Token == previous.Lease.Token:
			return fmt.Sprintf("duplicate fencing token: %s, and %s", previous, g)
		case g.Return < latest.Call:
			return fmt.Sprintf("fencing tokens did not increase: %s, but earlier %s", latest, g)
		case g.Call > latest.Call:
			latest = g
		}
	}
	return ""
}
