package company

import (
	"maps"
	"slices"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// A table whose slots have moved has a placement record in the companies that took part. The record is an ordinary key, which
// tables.placements holds in parsed form. It says which company owns each slot, and a company refuses a request for a key that it does
// not own with a redirect, which names the company to ask. In this file, "record" always means such a record, not an extent.
// internal/core/tables/slots states the invariants, SLOTS1 to SLOTS6.
//
// A key's original company is the one that had its slot when the table was created. An item's Route says how the client chose this
// company. For a single key, it is the original company if a redirect led the client here. For an item about a whole table, it is
// the number of companies that the client asks. In both cases, 0 means that the client knows of no move.

// placementOf returns the record of the table that a key belongs to, or nil.
func (c *Company) placementOf(key []byte) *slots.Record {
	if len(c.tables.placements) == 0 || len(key) < message.TableID {
		return nil
	}
	return c.tables.placements[string(key[:message.TableID])]
}

// Placement returns the record of the table with a binary ID, or nil, and whether the table has been dropped.
func (c *Company) Placement(id string) (r *slots.Record, dropped bool) {
	return c.tables.placements[id], c.isDropped([]byte(id))
}

// notePlacement updates the parsed form of a record. A value that is not a record counts as none.
func (c *Company) notePlacement(key, value []byte) {
	id := string(key[:message.TableID])
	r, err := slots.Parse(value)
	if err != nil {
		delete(c.tables.placements, id)
		return
	}

	if c.tables.placements == nil {
		c.tables.placements = map[string]*slots.Record{}
	}
	c.tables.placements[id] = r
	// Count the new record as a removal, so that a read-only transaction notices it: a key that is absent here before and after
	// may have existed in another company meanwhile.
	c.tables.dropped.Note(key, c.index)
}

// staleRecord reports whether a CHANGE sets a record that was computed for another generation of this company, that is, before a
// restore or a recovery. Checking the old record's version is not enough: where there is none, the version is 0 both before and
// after.
func (c *Company) staleRecord(e *entry, m *message.Message, items []message.Item) bool {
	if !e.rules.placementGenerations || m.Index == 0 { // without an Index, the request names no generation
		return false
	}
	return c.fromOtherGeneration(e, m) && slices.ContainsFunc(items, setsRecord)
}

// loadPlacements parses the records among the keys of a snapshot, once their values are loaded.
func (c *Company) loadPlacements() {
	for key, k := range c.tables.keys.All {
		if slots.IsRecord(key) {
			c.notePlacement(key, c.copyValue(k))
		}
	}
}

// copyValue returns a copy of a key's value. Unlike valueOf, it may run concurrently with other reads.
func (c *Company) copyValue(k keytree.Entry) []byte {
	value := make([]byte, k.Size())
	if len(value) > 0 {
		c.pages.ReadAt(c.off(k.At), value)
	}
	return value
}

// redirectTarget returns the company to ask for a key, or 0 if this is the one. The table's record decides, if there is one.
//
// route is the key's original company if a redirect led the client here, and otherwise 0. If such a request finds no record, this
// company has been restored or recovered since, and it sends the client back to the original company.
func (c *Company) redirectTarget(key []byte, route uint64) message.CompanyID {
	r := c.placementOf(key)
	neverMoved := r == nil && route == 0
	if neverMoved || !slots.Placed(key) { // keys that belong to no slot, such as the marker, exist in each company
		return 0
	}

	owner := message.CompanyID(min(route, message.MaxCompany)) // without a record, the original company
	if r != nil {
		owner = r.Owner(key)
	}
	if owner == c.cfg.ID || c.isDropped(key) { // any company can refuse a request for a dropped table
		return 0
	}
	return owner
}

// isDropped reports whether the table of a key is being dropped. Every company can then refuse the request by itself.
func (c *Company) isDropped(key []byte) bool {
	marker, found := c.tables.keys.Find(slots.MarkerKey(string(key[:message.TableID])))
	return found && marker.Kind == slots.MarkerDropped
}

// missesCompanies reports whether an item concerns a whole table, and its client has left out some of the table's companies (SLOTS4).
func (c *Company) missesCompanies(x *message.Item) bool {
	r := c.placementOf(x.Key)
	if r == nil {
		return false
	}

	wholeTable := x.Kind == message.CheckKeys || x.Kind == message.DropKeys || (x.Changes() && slots.IsMarker(x.Key))
	// In such an item, Route is the number of companies that the client asks. If it is 0, the client asks those that the table
	// began with (r.Companies). r.Span is the number that it has to ask by now.
	return wholeTable && r.Span() > max(int(x.Route), r.Companies)
}

// redirect refuses items that belong to other companies, and returns nil if there are none. The refusal's Blocks say, for the items
// that have moved, which company to ask: see slots.AppendRedirect. Each item takes the first case that matches, and a case with an
// empty body accepts it.
func (c *Company) redirect(op message.Op, items []message.Item) *Result {
	var blocks []message.Block
	for i := range items {
		switch x := &items[i]; {
		case len(c.tables.placements) == 0 && x.Route == 0:
			// Nothing has moved.
		case x.Kind == message.SetKey && slots.IsRecord(x.Key): // a step of a move, whose keys follow the new record
			return nil
		case x.Kind == message.CheckKeys && x.Size > 0 && op != message.SCAN:
			// The transaction checks a range that it has read. If the range now extends into other companies, validateKeyItem
			// reports a conflict, as it does for any other change of the range.
		case c.missesCompanies(x):
			r := refuse(message.Elsewhere, "the table has keys in companies that the request did not cover; nothing was changed; try again, with a current version of dmalloc")
			return &r
		case !x.IsRange():
			if owner := c.redirectTarget(x.Key, uint64(x.Route)); owner != 0 {
				blocks = slots.AppendRedirect(blocks, i, owner)
			}
		}
	}

	if blocks == nil {
		return nil
	}
	return movedTo(blocks)
}

// movedTo returns the refusal that carries redirects. blocks must not be empty.
func movedTo(blocks []message.Block) *Result {
	r := refuse(message.Elsewhere, "a key has moved to company %s; nothing was changed; try again, with a current version of dmalloc",
		blocks[0].Company)
	r.Value = uint64(blocks[0].Company)
	r.Blocks = blocks
	return &r
}

// redirectRead returns the reply to a read whose items belong to other companies, or nil.
func (c *Company) redirectRead(m *message.Message, items []message.Item) *message.Message {
	r := c.redirect(m.Op, items)
	if r == nil {
		return nil
	}
	r.Index = c.index
	return r.Answer(m)
}

// Misrouted reports whether the company would redirect a read with these items.
func (c *Company) Misrouted(items []message.Item) bool { return c.redirect(message.SCAN, items) != nil }

// forgetDropped removes the record of a table whose marker the items have set to dropped. No key can move any more.
func (c *Company) forgetDropped(e *entry, items []message.Item) {
	for i := range items {
		x := &items[i]
		setsMarker := x.Kind == message.SetKey && slots.IsMarker(x.Key)
		if !setsMarker || c.placementOf(x.Key) == nil || !c.isDropped(x.Key) {
			continue
		}

		drop := message.Item{Kind: message.DropKey, Key: slots.RecordKey(string(x.Key[:message.TableID]))}
		if c.checkKeyLocks(&message.Message{}, &drop) == nil { // the record stays if a prepared transaction has locked it
			c.setKeyAs(e, &drop, 0, 0) // a removal needs no address and no version
		}
	}
}

// verifyPlacement checks SLOTS1, and that the parsed records are those that the keys hold.
func (c *Company) verifyPlacement() (err error) {
	stored := map[string]*slots.Record{}
	c.tables.keys.All(func(key []byte, k keytree.Entry) bool {
		if slots.IsRecord(key) {
			if r, invalid := slots.Parse(c.copyValue(k)); invalid == nil {
				stored[string(key[:message.TableID])] = r
			}
		}
		if owner := c.redirectTarget(key, 0); owner != 0 { // without a route, only the record decides
			err = defect("SLOTS1: a key that belongs to company %s is stored here", owner)
		}
		return err == nil
	})

	sameRecord := func(a, b *slots.Record) bool { return slices.Equal(a.Append(nil), b.Append(nil)) }
	if err == nil && !maps.EqualFunc(stored, c.tables.placements, sameRecord) {
		err = defect("SLOTS1: the placement records in use differ from the stored ones")
	}
	return err
}
