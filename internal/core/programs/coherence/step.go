package coherence

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

// This file is the replicated state machine of a mapping. Its steps are:
//
//	MapJoin    a node becomes a present member                              new epoch
//	MapLeave   a member leaves in good order                                new epoch
//	MapExpire  a member's lease has expired, so it becomes absent           new epoch
//	MapAccept  a user gives up the pages of the absent members              new epoch
//	MapClose   the mapping no longer outlives its members                   new epoch only if it Discards
//	MapUnlink  a program has unlinked the memory
//	MapLend    the home borrows units
//	MapReturn  the home gives units back
//	MapSave    the home saves pages; Step only checks the epoch, and the company stores the bytes and calls Saved
//
// The code uses these parts of a message.Mapping m:
//
//   - m.Attended() reports whether any member is present.
//   - A member's Session identifies its mapd. Since is the epoch of its first join, Joined that of its latest join, and Left the
//     epoch in which it became absent, or 0.
//   - An absent member is dead once its pages can never return. m.Dead is the dead member that left last.
//   - m.Awaited lists the nodes whose lease has expired, and whose programs may still run.
//   - Each of m.Units has a Loan. Loans are ordered: NotLent < LentToRead < LentToWrite.

// Open returns the mapping of an allocation that no node has joined yet. token distinguishes it from any other mapping
// of the same allocation.
func Open(a message.Addr, size, token uint64, home message.NodeID) *message.Mapping {
	m := &message.Mapping{Address: a, Size: size, Token: token, Home: home}
	_, units := m.UnitsOf(a, size)
	m.Units = make([]message.Unit, units)
	return m
}

// Step applies a step that its sender proposed in the given epoch, and returns the new mapping. step is one of the constants such
// as message.MapJoin, and s has its arguments. Step does not modify old.
func Step(old *message.Mapping, step, epoch uint64, s message.MapStep) (*message.Mapping, *message.Error) {
	// Reject the steps that are valid only in the epoch in which they were proposed (COHERENCE7).
	stale := epoch != old.Epoch
	needsHome := step >= message.MapLeave && step <= message.MapSave // MapLeave, MapLend, MapReturn and MapSave
	fenced := needsHome && (stale || !old.Attended())
	if fenced || (stale && Discards(old, step, s)) {
		return nil, message.Errorf(message.Fenced, "epoch %d of the mapping at %s has ended; nothing was changed", epoch, old.Address)
	}

	validUnits := 0 <= s.First && s.First <= s.End && s.End <= len(old.Units)
	if !validUnits || s.Unit.Loan > message.LentToWrite || s.Member.Node >= message.MaxNodes {
		return nil, message.Errorf(message.InvalidArgument, "the memory at %s has no units %d to %d, or there is no such loan or node",
			old.Address, s.First, s.End)
	}

	m := *old
	m.Members = slices.Clone(m.Members)
	m.Units = slices.Clone(m.Units)
	x := m.Member(s.Member.Node)
	present := x != nil && x.Left == 0 && x.Session == s.Member.Session // the step names a present member, in its current session

	// In MapJoin, s.Scratch and s.Sparse say which kinds of mappings the member supports.
	unsupported := (m.Scratch() && !s.Scratch) || (m.Sparse() && !s.Sparse)
	movesPages := step == message.MapLend || step == message.MapReturn || step == message.MapSave

	// The order matters for MapJoin and MapClose, which have two cases each. A step that matches no case only normalizes m.
	switch {
	case movesPages && m.Sparse():
		return nil, message.Errorf(message.InvalidArgument, "the company stores no pages of the sparse mapping at %s", m.Address)
	case step == message.MapJoin && unsupported:
		return nil, message.Errorf(message.Unsupported, "the mapd of node %s is from an older dmalloc, and cannot use the heap of a job; end the node's programs, and restart it",
			s.Member.Node)
	case step == message.MapJoin:
		if err := join(&m, s.Member); err != nil {
			return nil, err
		}
	case step == message.MapLeave && present:
		m.Epoch++
		m.Members = slices.DeleteFunc(m.Members, func(x message.Mapper) bool { return x.Node == s.Member.Node })
	case step == message.MapExpire && present && x.Joined == s.Member.Joined: // ignored if the member has joined again since
		m.Epoch++
		x.Left = m.Epoch
		m.Awaited = append(slices.Clip(m.Awaited), x.Node) // the mapping stays for the programs of this node
	case Discards(old, step, s):
		m.Epoch++
		m.Members, m.Awaited = nil, nil
	case step == message.MapClose: // drop what makes the mapping outlive its members
		m.Awaited, m.File = nil, nil
	case step == message.MapAccept: // the user accepts the loss of the absent members' pages
		m.Epoch++
		forgetAbsent(&m, m.Epoch)
		if !m.Attended() && !m.Sparse() {
			clear(m.Units) // no unit is lent any longer
		}
	case step == message.MapUnlink:
		m.Unlinked = s.By // the name of the program
	case step == message.MapLend:
		lend(&m, s)
	case step == message.MapReturn:
		reduceLoans(&m, s)
	}

	normalize(&m)
	return &m, nil
}

// Discards reports whether a step ends the heap of a job without saving it. That is a MapClose with the flag Scratch, for a
// scratch mapping that has been unlinked.
func Discards(m *message.Mapping, step uint64, s message.MapStep) bool {
	return step == message.MapClose && s.Scratch && m.Scratch() && m.Unlinked != ""
}

// Saved returns the mapping after pages of the units [first, end) were saved, which are then no longer blank. It returns old if
// that changes nothing.
func Saved(old *message.Mapping, first, end int) *message.Mapping {
	if !slices.ContainsFunc(old.Units[first:end], func(u message.Unit) bool { return u.Blank }) {
		return old
	}
	m := *old
	m.Units = slices.Clone(m.Units)
	for i := first; i < end; i++ {
		m.Units[i].Blank = false
	}
	return &m
}

// join adds a member to m, or replaces the node's earlier membership, and starts a new epoch.
func join(m *message.Mapping, member message.Mapper) *message.Error {
	x := m.Member(member.Node)
	switch {
	case Exhausted(m):
		return message.Errorf(message.OutOfMemory, "nodes have joined the memory at %s too often; end its programs, and unmap it",
			m.Address)
	case x == nil && len(m.Members) == message.MaxMappers:
		return message.Errorf(message.OutOfMemory, "%d nodes have the memory at %s mapped, as many as can; use one of them",
			len(m.Members), m.Address)
	case x != nil && x.Session != member.Session && x.Left == 0:
		return message.Errorf(message.Busy, "a previous mapd on node %s may still be using the mapping at %s; try again in 3 s",
			x.Node, m.Address)
	}

	m.Epoch++
	m.Awaited = slices.DeleteFunc(slices.Clone(m.Awaited), func(n message.NodeID) bool { return n == member.Node })
	member.Since = m.Epoch
	member.Joined = m.Epoch
	member.Left = 0
	switch {
	case x == nil: // a new member
		m.Members = append(m.Members, member)
		return nil
	case x.Session == member.Session: // the same mapd joins again, and still has its pages
		member.Since = x.Since
	// A new mapd has replaced an absent one, whose pages can therefore never return. m.Dead records the latest such member.
	case m.Dead == nil || m.Dead.Left < x.Left:
		m.Dead = &message.Mapper{Node: x.Node, Left: x.Left}
	}
	*x = member
	return nil
}

// lend raises the loans of the units in s to at least that of s.Unit.
func lend(m *message.Mapping, s message.MapStep) {
	s.Unit.Blank = false // only Change creates blank units
	if s.Unit.Loan != message.LentToWrite {
		s.Unit = message.Unit{Loan: s.Unit.Loan} // Floor and AtMS apply only to a loan for writing
	}
	for i := s.First; i < s.End; i++ {
		if m.Units[i].Loan < s.Unit.Loan {
			m.Units[i] = s.Unit
		}
	}
}

// reduceLoans lowers the loans of the units in s to at most that of s.Unit.
func reduceLoans(m *message.Mapping, s message.MapStep) {
	for i := s.First; i < s.End; i++ {
		if m.Units[i].Loan > s.Unit.Loan {
			m.Units[i] = message.Unit{Loan: s.Unit.Loan}
		}
	}
}

// normalize runs after every step. It chooses a new home if the old one has left, and ends the read loans if no member is
// present. It also drops the absent members that cannot have anything newer than the log.
func normalize(m *message.Mapping) {
	firstPresent := slices.IndexFunc(m.Members, func(x message.Mapper) bool { return x.Left == 0 })
	if firstPresent >= 0 && !m.Attended() { // Attended looks only at the home, so the home has left while others remain
		m.Home = m.Members[firstPresent].Node
		m.HomeSince = m.Epoch
	}

	// Find the epoch of the oldest loan for writing. A member that left in or before that epoch cannot have written to a unit
	// that is still lent, so it has no changes that the log lacks.
	oldest, attended := m.Epoch, m.Attended()
	for i, u := range m.Units {
		if u.Loan == message.LentToWrite {
			oldest = min(oldest, u.Floor>>countBits) // the epoch of the stamp
		} else if !attended {
			m.Units[i] = message.Unit{}
		}
	}
	forgetAbsent(m, oldest)
}

// forgetAbsent drops the members that left in or before the given epoch.
func forgetAbsent(m *message.Mapping, epoch uint64) {
	m.Members = slices.DeleteFunc(m.Members, func(x message.Mapper) bool { return x.Left != 0 && x.Left <= epoch })
	if m.Dead != nil && m.Dead.Left <= epoch {
		m.Dead = nil
	}
}

// Orphan returns the replacement for a mapping whose company has lost the end of its log. Programs may have written any page, so
// all pages count as lost.
func Orphan(old *message.Mapping, token uint64) *message.Mapping {
	m := Open(old.Address, old.Size, token, old.Home)
	m.Reserve = old.Reserve
	m.Span = old.Span
	m.Job = old.Job
	m.Units = make([]message.Unit, len(old.Units))
	m.Epoch = 1
	// A dead member that left after the loans below began makes recovery treat every page as lost.
	m.Dead = &message.Mapper{Node: old.Home, Left: 1}
	m.Unlinked = old.Unlinked
	m.File = old.File
	lend(m, message.MapStep{End: len(m.Units), Unit: message.Unit{Loan: message.LentToWrite}})
	return m
}

// Check returns an error if the mapping is inconsistent.
func Check(m *message.Mapping) error {
	validSize := m.Size != 0 && max(m.Size, m.Reserve) <= message.WindowSize && m.Span <= message.SparseSize
	exceedsReserve := m.Scratch() && m.Size > m.Reserve
	aligned := m.Address%message.PageSize == 0
	if !validSize || exceedsReserve || !aligned || len(m.Members) > message.MaxMappers {
		return errors.New("invalid address, size or number of members")
	}
	if _, units := m.UnitsOf(m.Address, m.Size); units != len(m.Units) {
		return errors.New("the number of units does not match the size")
	}
	if m.File != nil && m.Size != max(m.File.Size, message.PageSize) {
		return errors.New("the size of the file does not match the allocation")
	}
	return nil
}

// RecallSatisfied reports whether the members have given back what a recall asks for. After a recall with Close, no member may be
// present. After any other, none of its units may have a higher loan than r.Loan.
func RecallSatisfied(m *message.Mapping, r message.Recall) bool {
	if r.Close {
		return !m.Attended()
	}
	return !slices.ContainsFunc(m.Units[r.First:r.End], func(u message.Unit) bool { return u.Loan > r.Loan })
}

// LostPageError returns the error for a lost page. name is the name of the shared memory, or empty. nowMS is the current Unix time in
// milliseconds.
func LostPageError(m *message.Mapping, name string, page int, nowMS int64) *message.Error {
	var nodes []string
	for _, x := range m.Absent() {
		nodes = append(nodes, x.Node.String())
	}
	slices.Sort(nodes)

	name, age := cmp.Or(name, m.Address.String()), "an older version"
	if at := m.Units[unitOf(m, page)].AtMS; at != 0 { // when the unit was lent for writing
		age = fmt.Sprintf("the version from %v ago", time.Duration(max(nowMS-at, 1000)/1000)*time.Second)
	}
	advice := fmt.Sprintf("the cluster has %s; run `map accept %s` to continue with that version", age, name)
	if m.Scratch() {
		advice = "the heap of a job is not replicated, so start the job again"
	}

	address := m.Address + message.Addr(page)*message.PageSize
	if m.Sparse() {
		address = message.SparseBase + message.Addr(page)*message.PageSize
	}
	absent := strings.Join(slices.Compact(nodes), " or ")
	return message.Errorf(message.Lost,
		"the page at %s of %s is lost: its latest contents may be on the host of node %s, which is down or unreachable; %s",
		address, name, cmp.Or(absent, m.Home.String()), advice)
}
