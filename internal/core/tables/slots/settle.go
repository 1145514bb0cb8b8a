package slots

import "dmalloc/message"

// Settled is the placement of a table in a stopped cluster, whose directory and companies may have survived from different times.
type Settled struct {
	prefix  string                        // the table's ID in binary
	newest  *Record                       // the settled placement: the newest entry of each slot
	records map[message.CompanyID]*Record // what each company had stored
}

// Settle determines the placement of table t by taking the newest entry of each slot, as a repair does. records has the record of
// each company that has one. prefix is the table's ID in binary.
//
// If the companies know of a move that t does not, Settle updates t, because later moves must outrank their entries (SLOTS5). A
// move that t cannot describe ends there, and its slots stay with their owner.
func Settle(t *message.Table, prefix string, records map[message.CompanyID]*Record) *Settled {
	s := &Settled{prefix: prefix, newest: recordOf(t), records: map[message.CompanyID]*Record{}}
	for c, r := range records {
		if r != nil && r.Layout == s.newest.Layout {
			s.newest = s.newest.merge(r)
			s.records[c] = r
		}
	}

	// Compare the newest move that the directory knows with the newest that any company knows. A move with the ID n has the rank
	// 2n, and its cancellation has 2n+1. t.Moves is the ID of the last move, and t.Move is the one that is running, if any.
	directoryRank := 2*t.Moves + 1 // the highest rank that a move which has ended can have
	if t.Move != nil {
		directoryRank = rank(t.Move)
	}
	var newestRank uint64
	for _, x := range s.newest.slots {
		newestRank = max(newestRank, x.move)
	}

	if newestRank > directoryRank {
		// The directory is behind. Rewrite t as if that move had ended, with each slot entirely in its owner.
		owners := make([]byte, len(s.newest.slots))
		for slot, x := range s.newest.slots {
			owners[slot] = byte(x.owner)
		}
		span := max(t.Reach(), s.newest.span) // how many companies may have keys; Reach must be read before t changes
		t.Slots = owners
		t.Move = nil
		t.Moves = newestRank / 2 // the ID of the move with that rank
		t.Span = span
		t.Legacy = false
		s.newest = recordOf(t)
	}
	return s
}

// recordIn returns the record of company c, or the initial one if it has none.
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
		// c lacks keys if its entry is outdated, and the newest makes it the owner, or the target that has part of the slot.
		newest := s.newest.slots[slot]
		becameOwner := newest.owner == c && own.owner != c
		if newest.route() != own.route() && (becameOwner || newest.target == c) {
			return true
		}
	}
	return false
}

// Rescuer is for a key that company c stores. If the placement gives the key to another company, whose record shows that it has
// missed the key's arrival, Rescuer returns that company. The key must be copied there, or removing it from c would lose the last
// copy. Rescuer returns 0 if the key stays in c, or if its owner has a later state of it.
func (s *Settled) Rescuer(c message.CompanyID, key []byte) message.CompanyID {
	if !Placed(key) { // a marker or a record, which never moves
		return 0
	}
	owner := s.newest.Owner(key)
	slot := s.newest.Slot(key)
	theirs := s.recordIn(owner)
	if owner == c {
		return 0
	}
	// The owner has received the key if its own record says that it owns it, in an entry that is at least as new as that of c.
	ownerIsCurrent := theirs.Owner(key) == owner && theirs.slots[slot].compare(s.recordIn(c).slots[slot]) >= 0
	if ownerIsCurrent {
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
	setRecord := message.Item{Kind: message.SetKey, Key: RecordKey(s.prefix), Data: s.newest.Append(nil)}
	items := message.AppendItem(nil, &setRecord)
	return appendRanges(items, s.prefix, "", End)
}
