package slots

import "dmalloc/message"

// Settled is the placement of a table in a stopped cluster, whose directory and companies may have survived from different times.
type Settled struct {
	prefix  string
	newest  *Record
	records map[message.CompanyID]*Record
}

// Settle takes the newest entry of each slot, as a repair does. records has those of the companies; prefix is the table's binary ID.
//
// If the companies know of a move that t does not, Settle updates t, because later moves must outrank their entries (SLOTS5). A
// move that t cannot describe ends there, and its slots stay with their owner.
func Settle(t *message.Table, prefix string, records map[message.CompanyID]*Record) *Settled {
	s := &Settled{prefix, recordOf(t), map[message.CompanyID]*Record{}}
	for c, r := range records {
		if r != nil && r.Layout == s.newest.Layout {
			s.newest, s.records[c] = s.newest.merge(r), r
		}
	}
	known, top := 2*t.Moves+1, uint64(0)
	if t.Move != nil {
		known = rank(t.Move)
	}
	for _, x := range s.newest.slots {
		top = max(top, x.move)
	}
	if top > known {
		owners := make([]byte, len(s.newest.slots))
		for slot, x := range s.newest.slots {
			owners[slot] = byte(x.owner)
		}
		t.Slots, t.Move, t.Moves, t.Span, t.Legacy = owners, nil, top/2, max(t.Reach(), s.newest.span), false
		s.newest = recordOf(t)
	}
	return s
}

func (s *Settled) recordIn(c message.CompanyID) *Record {
	if s.records[c] == nil {
		s.records[c] = Initial(s.newest.Layout)
	}
	return s.records[c]
}

// Differs reports whether company c stores other keys than the placement gives it.
func (s *Settled) Differs(c message.CompanyID) bool { return !s.recordIn(c).sameShare(s.newest, c) }

// Lacks reports whether company c has missed the arrival of keys.
func (s *Settled) Lacks(c message.CompanyID) bool {
	for slot, own := range s.recordIn(c).slots {
		if x := s.newest.slots[slot]; x.route() != own.route() && (x.owner == c && own.owner != c || x.target == c) {
			return true
		}
	}
	return false
}

// Rescuer returns the company that must take over a key that company c stores, or 0 if the key stays or its owner has a later
// state of it. Without that, removing the key from c would lose the last copy.
func (s *Settled) Rescuer(c message.CompanyID, key []byte) message.CompanyID {
	if !Placed(key) {
		return 0
	}
	owner, slot := s.newest.Owner(key), s.newest.Slot(key)
	if theirs := s.recordIn(owner); owner == c || theirs.Owner(key) == owner && theirs.slots[slot].compare(s.recordIn(c).slots[slot]) >= 0 {
		return 0
	}
	return owner
}

// Adopt returns the items of a CHANGE that gives company c the placement, and removes the keys that it no longer owns. It returns
// nil if c needs none.
func (s *Settled) Adopt(c message.CompanyID) []byte {
	if s.recordIn(c).sameRoutes(s.newest) {
		return nil
	}
	items := message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: RecordKey(s.prefix), Data: s.newest.Append(nil)})
	return appendRanges(items, s.prefix, "", End)
}
