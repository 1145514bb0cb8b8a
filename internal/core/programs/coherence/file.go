package coherence

import (
	"slices"

	"dmalloc/message"
)

// rememberedChanges is how many request IDs a File keeps for deduplication. A program retries a request as soon as mapd has a new
// worker.
const rememberedChanges = 16

// Create returns the mapping of a new, empty File in an allocation of one page.
func Create(a message.Addr, token uint64, home message.NodeID, c message.FileChange) *message.Mapping {
	m := Open(a, message.PageSize, token, home)
	f := withAccess(message.File{UID: -1, GID: -1, Creator: c.Request}, c)
	if m.File = &f; c.Reserve != 0 {
		m.Reserve = min(max(c.Reserve, m.Size), message.WindowSize)
	}
	return m
}

func withAccess(f message.File, c message.FileChange) message.File {
	if c.Mode != nil {
		f.Mode = *c.Mode & 0o7777
	}
	if c.UID != nil {
		f.UID = int64(*c.UID)
	}
	if c.GID != nil {
		f.GID = int64(*c.GID)
	}
	return f
}

// Change returns the mapping after a change of its File, or old if there is nothing to do. The change may be applied only
// if no unit is lent from the offset recall on (COHERENCE8). A size is limited to one that still exceeds every company's window.
func Change(old *message.Mapping, c message.FileChange) (m *message.Mapping, recall uint64) {
	before := old.Attributes()
	f := withAccess(before, c)
	if c.Size != nil && (!c.AtLeast || *c.Size > f.Size) {
		f.Size = min(*c.Size, message.WindowSize)
	}
	if slices.Contains(f.Requests, c.Request) || f.Size == before.Size && f.Mode == before.Mode && f.UID == before.UID && f.GID == before.GID {
		return old, old.Size
	}
	f.Requests = append(slices.Clone(f.Requests[max(0, len(f.Requests)+1-rememberedChanges):]), c.Request)
	next := *old
	next.File, next.Size, next.Epoch = &f, max(f.Size, message.PageSize), old.Epoch+1
	_, units := next.UnitsOf(next.Address, next.Size)
	next.Units = make([]message.Unit, units)
	for i := copy(next.Units, old.Units); i < units && old.Scratch() && old.Attended(); i++ { // saves a log entry at each first use
		next.Units[i] = message.Unit{Loan: message.LentToWrite, Floor: firstStamp(next.Epoch), Blank: true}
	}
	switch {
	case next.UnitPages() != old.UnitPages():
		return &next, 0
	case f.Size < before.Size:
		return &next, f.Size
	}
	return &next, old.Size
}

// Exhausted reports whether a mapping's remaining epochs are all reserved for its members to leave.
func Exhausted(m *message.Mapping) bool { return m.Epoch >= MaxEpoch-2*message.MaxMappers }
