package coherence

import (
	"slices"

	"dmalloc/message"
)

// A File is a mapping that stands for a POSIX shared memory object, and so has a size, permissions and an owner. A FileChange
// sets some of these; its nil fields change nothing, and its Request identifies it across retries.

// rememberedChanges is how many request IDs a File keeps for deduplication. A few are enough, because a program retries a
// request as soon as mapd has restarted its worker process.
const rememberedChanges = 16

// Create returns the mapping of a new, empty File in an allocation of one page.
func Create(a message.Addr, token uint64, home message.NodeID, c message.FileChange) *message.Mapping {
	m := Open(a, message.PageSize, token, home)
	f := withAccess(message.File{UID: -1, GID: -1, Creator: c.Request}, c) // -1 means not set
	m.File = &f
	if c.Reserve != 0 { // a scratch mapping; Reserve is the size to which it can grow
		m.Reserve = min(max(c.Reserve, m.Size), message.WindowSize)
		m.Job = c.Job
	}
	if m.Scratch() && c.Span != 0 {
		// The only unit stands for all pages. It stays lent for writing, so the mapping remembers every absent member.
		m.Span = min(c.Span, message.SparseSize)
		m.Reserve = m.Size
		m.Units[0] = message.Unit{Loan: message.LentToWrite, Blank: true}
	}
	return m
}

// withAccess returns f with the permissions, user and group that c sets.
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

// Change returns the mapping after a change of its File, or old if there is nothing to do. recall is the offset from which the
// change removes or regroups pages, or the old size if it affects none. The caller may apply the change only if no unit is lent
// from that offset on (COHERENCE8).
//
// A requested size is capped at WindowSize, which is still too large for any company.
func Change(old *message.Mapping, c message.FileChange) (m *message.Mapping, recall uint64) {
	before := old.Attributes() // old.File, or the defaults if it has none
	f := withAccess(before, c)
	if c.Size != nil && (!c.AtLeast || *c.Size > f.Size) { // with AtLeast, the file only grows
		f.Size = min(*c.Size, message.WindowSize)
	}
	retry := slices.Contains(f.Requests, c.Request)
	sameAccess := f.Mode == before.Mode && f.UID == before.UID && f.GID == before.GID
	if retry || (sameAccess && f.Size == before.Size) {
		return old, old.Size
	}

	// Remember the request, and start a new epoch with the new size.
	forgotten := max(0, len(f.Requests)+1-rememberedChanges)
	f.Requests = append(slices.Clone(f.Requests[forgotten:]), c.Request)
	next := *old
	next.File = &f
	next.Size = max(f.Size, message.PageSize)
	next.Epoch = old.Epoch + 1

	_, units := next.UnitsOf(next.Address, next.Size)
	next.Units = make([]message.Unit, units)
	kept := copy(next.Units, old.Units)
	if old.Scratch() && old.Attended() { // Attended means that a member is present
		// Lend the new units right away, which saves a log entry at the first use of each.
		for i := kept; i < units; i++ {
			next.Units[i] = message.Unit{Loan: message.LentToWrite, Floor: firstStamp(next.Epoch), Blank: true}
		}
	}

	switch {
	case next.UnitPages() != old.UnitPages(): // all units are regrouped
		return &next, 0
	case f.Size < before.Size:
		return &next, f.Size
	}
	return &next, old.Size
}

// Exhausted reports whether a mapping's remaining epochs are all reserved for its members to leave.
func Exhausted(m *message.Mapping) bool { return m.Epoch >= MaxEpoch-2*message.MaxMappers }
