package directory

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// This file applies NAME from format 6 on: see section 23 of package message.

// leaderStep reports whether m is a step that leaders may repeat freely. Its reply is not stored, because a burst of new names
// would push other requests out of the deduplication window.
func leaderStep(m *message.Message) bool {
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

	s.publish()
	if s.d != before {
		s.d.Epoch++ // DIRECTORY1; it is a new value, which nobody has seen yet
		r.Value = s.d.Epoch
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
	case message.NameSet, message.NameRemove: // the leader had not seen the upgrade yet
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

// claim adds the entry of a pending tag (DIRECTORY12). If another entry has the name, the refusal's data is that entry.
func (s *State) claim(home message.CompanyID, n message.Name) company.Result {
	old, taken := s.names.get(n.Name)
	switch fence := s.names.fences[home]; {
	case n.Tag == 0 || n.Address < message.HeapBase || s.d.Company(home) == nil:
		return refuse(message.InvalidArgument, "%s is no address of the heap and gets no name", n.Address)
	case old == n:
		return company.Result{} // a duplicate
	case n.Tag <= fence.Last && !slices.Contains(fence.Pending, n.Tag): // DIRECTORY23
		return refuse(message.Stale, "company %s has already decided on the name %s; nothing was changed", home, n.Name)
	case s.d.Reindexing():
		return reindexing()
	case taken && (old.Tag != 0 || old.Address != n.Address):
		r := refuse(message.Taken, "%s is the name of %s already; choose another name, or take it away with name rm %s", n.Name, old.Address, n.Name)
		r.Data = message.AppendName(nil, old)
		return r
	case !taken && s.names.entries.Len() >= message.MaxNames:
		return refuse(message.OutOfMemory, "the cluster has %d names, as many as it can; take one away with name rm NAME", message.MaxNames)
	}

	for _, e := range s.d.Names { // the company does not know the entries from format 5, which are all listed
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
	case n:
	case message.Name{Name: n.Name, Address: n.Address}:
		s.names.put(n)
	default:
		return refuse(message.NotAllocated, "nothing is called %s; name ls lists the names", n.Name)
	}
	return company.Result{}
}

// selectEntry returns the entry that a request to remove a name applies to, in the data, and its company's generation in the value. The
// reply is stored, so a repeated request cannot remove a later use of the name. An entry from format 5 is removed at once.
func (s *State) selectEntry(n message.Name) company.Result {
	old, ok := s.names.get(n.Name)
	matches := ok && (n.Address == 0 || n.Address == old.Address) // address 0 matches any
	switch {
	case !ok && s.d.Reindexing():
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
	case m.Value == message.NameLoad: // a late copy could bring back entries that have been purged
	case unindexed: // for the same reason, nothing is purged permanently while loads are accepted
		return reindexing()
	default:
		if report.Fence.Index > s.names.fences[report.Company].Index {
			s.names.fences[report.Company] = report.Fence
		}
		for _, n := range report.Names {
			s.names.remove(n)
		}
	}
	return company.Result{}
}

// load adds the names of a company that was restored or recovered. The reply's data lists those that another allocation has: a
// recovery can bring back a name that was removed and used again.
func (s *State) load(report message.NameReport) (r company.Result) {
	for _, n := range report.Names {
		switch old, taken := s.names.get(n.Name); {
		case old == n || message.CheckName(n.Name) != nil:
		case taken && (old.Tag != 0 || old.Address != n.Address):
			r.Data = message.AppendName(r.Data, n)
		default:
			s.names.put(n)
		}
	}
	if report.Complete {
		s.d = s.d.Clone()
		s.d.Company(report.Company).Unindexed = false
	}
	return r
}

// dropsNames refuses a snapshot or a restore from a client that predates the index, and so has recorded only the listed names (DIRECTORY22).
func dropsNames(d *message.Directory, m *message.Message) company.Result {
	// A restore records names too, because it adds its undo snapshot.
	recordsNames := m.Op == message.KEEP || (m.Op == message.RESTORE && m.Value == message.RestoreApply)
	if !recordsNames || m.Size == message.KnowsIndex {
		return company.Result{}
	}
	if !d.MoreNames && !d.Reindexing() { // the directory value lists all names
		return company.Result{}
	}
	return refuse(message.Unsupported, "this client is too old for snapshots of a cluster with more than %d names; use a current version of dmalloc", message.MaxListedNames)
}
