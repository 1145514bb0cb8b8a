package salvage

import (
	"slices"
	"strings"

	"dmalloc/message"
)

// From format 6 on, each company stores the names of its own allocations, and a restore rebuilds the directory's index of names
// from the companies. Salvage consults the index only for two decisions: whether a pending name was granted, and which of two
// allocations keeps a name that both have (SALVAGE5).
//
// Each use of a name is identified by a tag. A company first stores the name as pending, and confirms it once the directory has
// granted it. Format 5 had no tags, so a company "adopts" such an old name, which is then pending too.

func byName(a, b message.Name) int { return strings.Compare(a.Name, b.Name) }

// eachName calls f with each name of a company, in address order.
func eachName(c *state, f func(message.Name)) {
	batch := c.Names(c.id.Base(), message.MaxNameBatch)
	for len(batch) > 0 {
		for _, n := range batch {
			f(n)
		}
		last := batch[len(batch)-1]
		batch = c.Names(last.Address+1, message.MaxNameBatch)
	}
}

// indexed reports whether the directory has exactly this use of a name.
func (s *salvager) indexed(n message.Name) bool {
	m := message.New(message.NAMES)
	m.Value = 1 // return at most one name, starting at the one in Data
	m.Data = []byte(n.Name)
	found, _ := message.ParseNames(s.index.Read(m).Data) // the directory has just encoded them
	return slices.Contains(found, n)
}

// decideNames confirms a company's pending names that the directory has granted. It leaves the others pending, so the snapshot
// omits them. Rejecting them instead would store the refusal, and a retry with the same idempotency key could then never
// succeed.
func (s *salvager) decideNames(c *state) error {
	for _, n := range c.PendingNames() {
		if c.TagState(n) == message.TagAdopting || !s.indexed(n) { // listNames handles adopted names, which are from format 5
			continue
		}
		m := nameStep(c, message.TagDecide, n)
		m.Status = message.Done
		if err := c.apply(m); err != nil {
			return stepError(err, "decide the name %s", n.Name)
		}
	}
	return nil
}

// nameStep returns the TAG request that takes one step in the life of a name: TagDecide confirms or rejects it, and TagEnd
// removes it.
func nameStep(c *state, step uint64, n message.Name) *message.Message {
	m := message.New(message.TAG)
	m.Address = n.Address
	message.Set(m, message.NameStep{Step: step, Tag: n.Tag, Generation: c.generation})
	return m
}

// claim records in s.names that an allocation of src has the name n. Two allocations have the same name if a company has missed
// its removal. The directory then decides, and the other use goes to the lostNames of its company, for listNames to remove.
func (s *salvager) claim(n message.Name, src *source) {
	other, taken := s.names[n.Name]
	if taken && !s.indexed(n) {
		src.lostNames = append(src.lostNames, n) // the earlier use keeps the name
		return
	}

	// The name is free, or the directory says that it belongs to n. In that case, the earlier use loses it.
	id, _ := other.Address.Company()
	if taken {
		if id != src.id { // otherwise the loser is src itself, which is not in s.companies yet
			src = s.companies[id]
		}
		src.lostNames = append(src.lostNames, other)
	}
	s.names[n.Name] = n
}

// listNames removes the names that a company has lost. It then adds to record, the snapshot's manifest, those of the company's
// names that are in s.directory.Names.
func (s *salvager) listNames(src *source, c *state, record *message.SnapshotRecord) {
	for _, n := range src.lostNames {
		err := c.apply(nameStep(c, message.TagEnd, n))
		if err == nil { // otherwise a transaction has just freed it
			s.warn("two allocations have the name %s; %s keeps it, and %s loses it", n.Name, s.names[n.Name].Address, n.Address)
		}
	}

	// Count the company's names that record will not list. MoreNames tells a reader to look for them in the companies.
	unlisted := 0
	eachName(c, func(message.Name) { unlisted++ })
	for _, n := range s.directory.Names {
		if id, _ := n.Address.Company(); id != c.id {
			continue
		}
		x, _ := c.Extent(n.Address) // the company's record of the allocation
		switch {
		case n.Tag != 0 && c.TagState(n) == message.TagLive: // the company has the name too, so it was counted above
			record.Names = append(record.Names, n)
			unlisted--
		case x.State == message.Allocated && (n.Tag == 0 || c.TagState(n) == message.TagAdopting):
			// A name from format 5 has no confirmed tag yet. A restore gives it one.
			record.Names = append(record.Names, message.Name{Name: n.Name, Address: n.Address})
		}
	}
	record.MoreNames = record.MoreNames || unlisted > 0
}
