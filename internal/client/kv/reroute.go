package kv

import (
	"slices"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// A transaction assigns each key to the company that the client's schema names. If keys have moved, some companies refuse the
// commit with redirects. The client then assigns those keys to their new companies, and commits again.

// Reroute assigns the keys of a transaction to the companies that the redirects name. sent has the encoded items that each
// company got. trail has the redirects that the transaction has followed so far, so that follow notices a circle.
func (st *Store) Reroute(log TxLog, trail *Trail, sent map[message.CompanyID][]byte, replies commit.Redirects) error {
	for _, a := range replies {
		items, _ := message.ParseItems(sent[a.Company]) // the client has just encoded them
		owners := newOwners(a, items)                   // by key; 0 for a key that has not moved
		first := slices.IndexFunc(items, func(x message.Item) bool { return owners[string(x.Key)] != 0 })
		if first < 0 {
			return message.Errorf(message.Internal, "company %s redirected a transaction without naming a key", a.Company)
		}
		if err := st.follow(log.Context(), trail, a.Company, items[first].Key); err != nil {
			return err
		}
		st.reassign(log, a.Company, owners)
	}
	return nil
}

// tablePart identifies the items of one table in one company.
type tablePart struct {
	company message.CompanyID
	table   string
}

// reassign moves a transaction's items from one company to the new owners of their keys. The check that their table's marker is
// absent goes with them.
func (st *Store) reassign(log TxLog, from message.CompanyID, owners map[string]message.CompanyID) {
	var arrivals []tablePart       // the parts that have received items
	markers := map[tablePart]int{} // the index of each part's marker check
	used := map[tablePart]bool{}   // the parts that have items besides that check
	// Assign the moved keys to their new owners, and note which companies have marker checks.
	for i := range log.Len() {
		c, x := log.At(i)
		if c == 0 || len(x.Key) < message.TableID { // the item concerns memory (company 0), or its key belongs to no table
			continue
		}
		p := tablePart{company: c, table: string(x.Key[:message.TableID])}
		owner := owners[string(x.Key)]
		if slots.IsMarker(x.Key) && x.Kind == message.CheckKey && x.Value == 0 { // the check that the marker is absent
			markers[p] = i
			continue
		}
		if c == from && owner != 0 && x.Kind != message.CheckKeys { // the check of a range stays, because each company has its own
			log.Assign(i, owner)
			p.company = owner
			if !slices.Contains(arrivals, p) {
				arrivals = append(arrivals, p)
			}
		}
		used[p] = true
	}

	// Each company that has received keys needs the check of the marker too.
	for _, p := range arrivals {
		if t := tableOf(st.Directory(), []byte(p.table)); t != nil {
			st.noteMoved(p.table, t) // from now on, requests for the table's keys state their base company
		}

		source := tablePart{company: from, table: p.table}
		at, sourceChecked := markers[source]
		_, targetChecked := markers[p]
		switch {
		case sourceChecked && !used[source]:
			// Only the marker check is left there. Move it too, so that the commit may not need that company at all.
			log.Assign(at, p.company)
			used[source] = true // so that the same check is not moved again
		case sourceChecked && !targetChecked:
			log.Append(p.company, message.Item{Kind: message.CheckKey, Key: slots.MarkerKey(p.table)})
		}
	}
}
