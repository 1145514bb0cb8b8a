package directory

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// This file applies NAME from format 6 on. Section 23 of package message has the whole protocol.
//
// A name must be unique in the cluster, which only the directory can ensure. It must also vanish when its allocation is freed,
// which only the allocation's company, its home, can ensure. So both store it. The company issues a tag, a number that
// identifies this use of the name. The tag is pending until the directory has accepted an entry (name, address, tag) into its
// index, and it ends when the allocation is freed or the name is removed. An entry whose Tag is 0 dates from format 5, which had
// no tags.
//
// Company leaders keep the index up to date with these steps, which are in the message's Value:
//
//	NameClaim   adds the entry of a pending tag, unless the name is taken
//	NameAdopt   adds the tag to an entry from format 5
//	NameSelect  finds the entry that a user's request to remove a name applies to
//	NamePurge   removes one entry whose tag has ended
//	NameSync    removes several such entries, and stores the company's fence (see below)
//	NameLoad    adds a company's entries again after a restore or a recovery, while the company is marked Unindexed
//
// A fence keeps a delayed NameClaim from adding an entry whose tag has ended and been purged. It has the last tag that the
// company had issued, and those that were still pending. No other tag up to that one may claim a name. For example, after the
// fence {Last: 9, Pending: [7]}, only tag 7 and the tags from 10 on may.

// leaderStep reports whether m is a step that leaders may repeat freely, which is any of the above except NameSelect. Its reply
// is not stored, because a burst of new names would push other requests out of the deduplication window.
func leaderStep(m *message.Message) bool {
	// NameSet and NameRemove, the steps of format 5, have the lowest numbers. All steps in the list above have higher ones.
	return m.Op == message.NAME && m.Value > message.NameRemove && m.Value != message.NameSelect
}

// nameStep applies NAME.
func (s *State) nameStep(m *message.Message) company.Result {
	before := s.d
	var r company.Result
	if m.Value == message.NameSync || m.Value == message.NameLoad {
		r = s.applyReport(m)
	} else {
		r = s.changeEntry(m)
	}

	s.publish() // replaces s.d if the short list of names in the directory value has changed
	if s.d != before {
		s.d.Epoch++         // DIRECTORY1; s.d may be modified here, because it is a new copy that no reader has seen yet
		r.Value = s.d.Epoch // a NameSelect that returns a generation in Value has changed nothing, so it does not get here
	}
	return r
}

// outdated refuses a step that describes another generation of a company (DIRECTORY12).
func (s *State) outdated(id message.CompanyID, m *message.Message) company.Result {
	if c := s.d.Company(id); c != nil && c.Generation != m.NameStep().Generation {
		return refuse(message.Stale, "company %s was restored or recovered while a name was being changed; nothing was changed; try again", id)
	}
	return company.Result{}
}

// reindexing refuses a step that must wait until the name index is complete again.
func reindexing() company.Result {
	return refuse(message.Busy, "the directory is still loading the names after a restore or recovery; nothing was changed; try again")
}

// changeEntry applies a step that concerns one entry.
func (s *State) changeEntry(m *message.Message) company.Result {
	var n message.Name
	if err := json.Unmarshal(m.Data, &n); err != nil {
		return refuse(message.InvalidArgument, "the description of a name is not JSON")
	}
	if message.CheckName(n.Name) != nil {
		return invalidName(n.Name)
	}

	switch m.Value {
	case message.NameSet, message.NameRemove: // the steps of format 5, from a leader that had not seen the upgrade yet
		return refuse(message.Busy, "the name %s has not yet been tagged by its company; nothing was changed; try again", n.Name)
	case message.NameSelect:
		return s.selectEntry(n)
	}

	home, _ := n.Address.Company()
	if why := s.outdated(home, m); why.Code != message.Done {
		return why
	}
	switch m.Value {
	case message.NameClaim:
		return s.claim(home, n)
	case message.NameAdopt:
		return s.adopt(n)
	case message.NamePurge:
		s.names.remove(n)
		return company.Result{}
	}
	return refuse(message.InvalidArgument, "NAME has step %d, which is not defined", m.Value)
}

// claim adds the entry of a pending tag (DIRECTORY12). If another entry has the name, the refusal's data is that entry. The order
// of the cases matters: a duplicate must succeed even if a fence has passed its tag since.
func (s *State) claim(home message.CompanyID, n message.Name) company.Result {
	old, taken := s.names.get(n.Name)
	switch fence := s.names.fences[home]; {
	case n.Tag == 0 || n.Address < message.HeapBase || s.d.Company(home) == nil: // malformed: no tag, or not a heap address
		return refuse(message.InvalidArgument, "%s is no address of the heap and gets no name", n.Address)
	case old == n:
		return company.Result{} // a duplicate
	case n.Tag <= fence.Last && !slices.Contains(fence.Pending, n.Tag): // the tag is no longer pending (DIRECTORY23)
		return refuse(message.Stale, "company %s has already decided on the name %s; nothing was changed", home, n.Name)
	case s.d.Reindexing(): // some company is Unindexed, and may yet load this name
		return reindexing()
	case taken && (old.Tag != 0 || old.Address != n.Address): // only an untagged entry for the same address may be replaced
		r := refuse(message.Taken, "%s is the name of %s already; choose another name, or take it away with name rm %s", n.Name, old.Address, n.Name)
		r.Data = message.AppendName(nil, old)
		return r
	case !taken && s.names.entries.Len() >= message.MaxNames:
		return refuse(message.OutOfMemory, "the cluster has %d names, as many as it can; take one away with name rm NAME", message.MaxNames)
	}

	// An address may have only one name. Its company checks that for tagged names, but does not know the entries from format 5.
	// Those are all listed in the directory value.
	for _, e := range s.d.Names {
		if e.Tag == 0 && e.Address == n.Address && e.Name != n.Name {
			return refuse(message.Taken, "%s has the name %s already; take it away with name rm %s", n.Address, e.Name, e.Name)
		}
	}
	s.names.put(n)
	return company.Result{}
}

// adopt adds the tag to an entry from format 5. It never adds an entry, because the name may have been removed since.
func (s *State) adopt(n message.Name) company.Result {
	switch old, _ := s.names.get(n.Name); old {
	case n: // a duplicate
	case message.Name{Name: n.Name, Address: n.Address}: // the same entry, without a tag
		s.names.put(n)
	default:
		return refuse(message.NotAllocated, "nothing is called %s; name ls lists the names", n.Name)
	}
	return company.Result{}
}

// selectEntry finds the entry that a request to remove a name applies to. The reply has that entry in Data, and the generation
// of its company in Value. The reply is stored, so a repeated request cannot remove a later use of the name. An entry from
// format 5 has no tag that would have to end first, so it is removed at once.
func (s *State) selectEntry(n message.Name) company.Result {
	old, ok := s.names.get(n.Name)
	matches := ok && (n.Address == 0 || n.Address == old.Address) // address 0 matches any
	switch {
	case !ok && s.d.Reindexing(): // the name may exist, in a company that has not loaded its names yet
		return reindexing()
	case !matches:
		return refuse(message.NotAllocated, "nothing is called %s; name ls lists the names", n.Name)
	case old.Tag == 0:
		s.names.remove(old)
		return company.Result{}
	}

	r := company.Result{Data: message.AppendName(nil, old)}
	if home, _ := old.Address.Company(); s.d.Company(home) != nil {
		r.Value = s.d.Company(home).Generation
	}
	return r
}

// applyReport applies NameSync or NameLoad.
func (s *State) applyReport(m *message.Message) company.Result {
	var report message.NameReport
	if err := json.Unmarshal(m.Data, &report); err != nil || report.Company == 0 || s.d.Company(report.Company) == nil {
		return refuse(message.InvalidArgument, "the report of a company's names is not valid JSON, or its company does not exist")
	}
	if why := s.outdated(report.Company, m); why.Code != message.Done {
		return why
	}

	switch unindexed := s.d.Company(report.Company).Unindexed; {
	case m.Value == message.NameLoad && unindexed:
		return s.load(report)
	case m.Value == message.NameLoad: // loading has finished, and a late copy could bring back entries that have been purged
	case unindexed: // NameSync must wait until loading has finished, because a NameLoad could bring back what it purges
		return reindexing()
	default: // NameSync
		if report.Fence.Index > s.names.fences[report.Company].Index { // the fence is from a later point in the company's log
			s.names.fences[report.Company] = report.Fence
		}
		for _, n := range report.Names {
			s.names.remove(n)
		}
	}
	return company.Result{}
}

// load adds the names of a company that was restored or recovered. A recovery can bring back a name that has since been removed
// and given to another allocation. load skips such names, and lists them in the reply's Data.
func (s *State) load(report message.NameReport) (r company.Result) {
	for _, n := range report.Names {
		switch old, taken := s.names.get(n.Name); {
		case old == n || message.CheckName(n.Name) != nil: // a duplicate, or an invalid name
		case taken && (old.Tag != 0 || old.Address != n.Address): // only an untagged entry for the same address may be replaced
			r.Data = message.AppendName(r.Data, n)
		default:
			s.names.put(n)
		}
	}
	if report.Complete { // the company has sent its last names
		s.d = s.d.Clone() // the current value is immutable
		s.d.Company(report.Company).Unindexed = false
	}
	return r
}

// dropsNames refuses a snapshot or a restore from a client that predates the index, and so has recorded only the listed names (DIRECTORY22).
func dropsNames(d *message.Directory, m *message.Message) company.Result {
	// KEEP adds a snapshot. A restore records names too, because it adds a snapshot of the heap that it replaces.
	recordsNames := m.Op == message.KEEP || (m.Op == message.RESTORE && m.Value == message.RestoreApply)
	clientKnowsIndex := m.Size == message.KnowsIndex || rulesFor(d).assumeNameIndex
	if !recordsNames || clientKnowsIndex {
		return company.Result{}
	}
	if !d.MoreNames && !d.Reindexing() { // the directory value lists all names
		return company.Result{}
	}
	return refuse(message.Unsupported, "this client is too old for snapshots of a cluster with more than %d names; use a current version of dmalloc", message.MaxListedNames)
}
