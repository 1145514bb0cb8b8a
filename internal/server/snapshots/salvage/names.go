package salvage

import (
	"slices"
	"strings"

	"dmalloc/message"
)

// From format 6 on, the companies hold the names, and a restore rebuilds the directory's index from them. The directory only
// decides the pending names, and which of two allocations keeps a name (SALVAGE5).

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
	m.Value = 1
	m.Data = []byte(n.Name)
	found, _ := message.ParseNames(s.index.Read(m).Data) // the directory has just encoded them
	return slices.Contains(found, n)
}

// decideNames confirms the pending names that the directory has granted. The snapshot omits the others. Rejecting them instead
// would store the refusal, and a retry with the same idempotency key could then never succeed.
func (s *salvager) decideNames(c *state) error {
	for _, n := range c.PendingNames() {
		if c.TagState(n) == message.TagAdopting || !s.indexed(n) {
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

// nameStep returns the TAG request for one step of a name.
func nameStep(c *state, step uint64, n message.Name) *message.Message {
	m := message.New(message.TAG)
	m.Address = n.Address
	message.Set(m, message.NameStep{Step: step, Tag: n.Tag, Generation: c.generation})
	return m
}

// claim records a use of a name in src. Two companies have the same name if one has missed its removal.
func (s *salvager) claim(n message.Name, src *source) {
	other, taken := s.names[n.Name]
	if taken && !s.indexed(n) {
		src.lostNames = append(src.lostNames, n)
		return
	}

	// The name is free, or the directory says that it belongs to n. In that case, the earlier use loses it.
	id, _ := other.Address.Company()
	if taken {
		if id != src.id {
			src = s.companies[id]
		}
		src.lostNames = append(src.lostNames, other)
	}
	s.names[n.Name] = n
}

// listNames removes the names that a company has lost, and adds those that the directory lists to record.
func (s *salvager) listNames(src *source, c *state, record *message.SnapshotRecord) {
	for _, n := range src.lostNames {
		err := c.apply(nameStep(c, message.TagEnd, n))
		if err == nil { // otherwise a transaction has just freed it
			s.warn("two allocations have the name %s; %s keeps it, and %s loses it", n.Name, s.names[n.Name].Address, n.Address)
		}
	}

	unlisted := 0
	eachName(c, func(message.Name) { unlisted++ })
	for _, n := range s.directory.Names {
		if id, _ := n.Address.Company(); id != c.id {
			continue
		}
		x, _ := c.Extent(n.Address)
		switch {
		case n.Tag != 0 && c.TagState(n) == message.TagLive:
			record.Names = append(record.Names, n)
			unlisted--
		case x.State == message.Allocated && (n.Tag == 0 || c.TagState(n) == message.TagAdopting): // a restore gives it a tag
			record.Names = append(record.Names, message.Name{Name: n.Name, Address: n.Address})
		}
	}
	record.MoreNames = record.MoreNames || unlisted > 0
}
