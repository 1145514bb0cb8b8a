package snapshots

import (
	"maps"
	"slices"
	"time"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// A node's STATUS lists the parts of snapshots that it should store and does not (SNAPSHOTS7). This file keeps a record in memory
// for each snapshot, so that a STATUS need not read the store. trackList creates and deletes the records, noteStored and
// noteFetch update them, and missing builds the report.

// copyGrace is how long a running node may lack a new snapshot before that counts as a problem. A snapshot is listed as soon as
// a majority has it, so without this delay, every new snapshot would briefly make the cluster's status degraded.
const copyGrace = 30 * time.Second

// localCopy is what this node has of one snapshot. It is kept in memory, because every STATUS needs it.
type localCopy struct {
	parts []message.CompanyID              // all parts of the snapshot; nil until the manifest has been read
	roots map[message.CompanyID]image.Name // the root chunk of each part that is stored here
	store *chunkstore.Store                // knows whether those parts are intact
	due   time.Time                        // when copyGrace ends; zero if the snapshot gets none
	fetch service.Fetch                    // the outcome of the attempts to complete the copy
}

// has reports whether a part is stored, and not known to be damaged.
func (c *localCopy) has(part message.CompanyID) bool {
	root, stored := c.roots[part]
	return stored && !c.store.Broken(root)
}

// damaged reports whether a stored part is known to be damaged. Unlike a part that is still on its way, it gets no copyGrace.
func (c *localCopy) damaged() bool {
	for part := range c.roots {
		if !c.has(part) {
			return true
		}
	}
	return false
}

// localCopy returns the record of a snapshot, creating it if necessary. The caller holds s.mu.
func (s *Service) localCopy(id string) *localCopy {
	if s.copies[id] == nil {
		s.copies[id] = new(localCopy)
		// s.current is false from the node's start until trackList has recorded the snapshots that already existed. Only a
		// snapshot that appears after that is new, and gets a grace period.
		if s.current {
			s.copies[id].due = time.Now().Add(copyGrace)
		}
	}
	return s.copies[id]
}

// trackList makes s.copies match the directory's list of snapshots. It keeps the record of an unlisted snapshot whose label is
// still protected, because a client may be about to list it. The caller holds s.mu.
func (s *Service) trackList() {
	admitted := s.cfg.Admitted() // if so, the directory that is read next is from after this node's start
	d := s.host.Directory()
	maps.DeleteFunc(s.copies, func(id string, _ *localCopy) bool {
		_, pending := s.recent[snapshotPrefix+id]
		return !pending && !isListed(d, id)
	})
	for _, x := range d.Snapshots {
		s.localCopy(x.ID) // creates the record
	}
	s.current = admitted
}

// survey records which parts of each listed snapshot the store has. It runs before the missing parts are fetched, which can take
// long, so that STATUS is accurate in the meantime.
func (s *Service) survey(st *chunkstore.Store, d *message.Directory) {
	for _, x := range d.Snapshots {
		l, _, _ := st.Label(snapshotPrefix + x.ID) // what is unreadable counts as missing, and the fetch reports why
		parts, names, _ := manifestParts(l.Value)  // the label's value is the manifest; names[i] is the root chunk of parts[i]
		s.noteStored(st, x.ID, parts, names, l.Roots)
	}
}

// intactParts returns those parts of a manifest whose names are among a label's roots, and not known to be damaged.
func intactParts(st *chunkstore.Store, parts []message.CompanyID, names, roots []image.Name) []message.CompanyID {
	intact := []message.CompanyID{}
	for i, n := range names {
		if slices.Contains(roots, n) && !st.Broken(n) {
			intact = append(intact, parts[i])
		}
	}
	return intact
}

// noteStored records which parts of a snapshot are stored here. parts and names are the manifest's parts and their root chunks,
// and roots are those that the snapshot's label retains.
func (s *Service) noteStored(st *chunkstore.Store, id string, parts []message.CompanyID, names, roots []image.Name) {
	stored := map[message.CompanyID]image.Name{}
	for i, n := range names {
		if slices.Contains(roots, n) {
			stored[parts[i]] = n
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.localCopy(id)
	c.parts = parts
	c.roots = stored
	c.store = st
}

// noteFetch records the outcome of an attempt to complete a snapshot. lost says that no node has all of it.
func (s *Service) noteFetch(id string, err error, lost bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.localCopy(id)
	if c.fetch.Lost && !lost { // the snapshot has been loaded again, so the earlier failures say nothing about this attempt
		c.fetch = service.Fetch{}
	}
	c.fetch = c.fetch.After(err, lost)
}

// isLost reports whether the last attempt to complete a snapshot found that no node has all of it.
func (s *Service) isLost(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.copies[id]
	return c != nil && c.fetch.Lost
}

// missing reports the snapshots of which this node lacks a part that it owns. Consecutive snapshots with the same problem share
// an entry.
func (s *Service) missing() (all []message.MissingCopies) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.host.Directory()
	for _, x := range slices.Backward(d.Snapshots) { // newest first
		c := s.localCopy(x.ID)
		m := message.MissingCopies{
			Companies: s.lacking(d, x, c),
			Error:     c.fetch.Error,
			Lost:      c.fetch.Lost,
			Discard:   "snap rm ID", // the command that the status suggests for giving up the snapshot
		}
		if len(m.Companies) == 0 {
			continue
		}
		// Recent says that the copy is not overdue yet, so it does not count as a problem.
		m.Recent = m.Error == "" && time.Now().Before(c.due) && !c.damaged()

		last := len(all) - 1
		if last < 0 || !sameProblem(all[last], m) {
			all = append(all, m)
			last++
		}
		all[last].Items = append(all[last].Items, "snapshot "+x.ID[:8])
	}
	return all
}

func sameProblem(a, b message.MissingCopies) bool {
	return slices.Equal(a.Companies, b.Companies) && a.Recent == b.Recent && a.Error == b.Error && a.Lost == b.Lost
}

// lacking returns the parts of a snapshot that this node owns but does not store.
func (s *Service) lacking(d *message.Directory, x message.Snapshot, c *localCopy) []message.CompanyID {
	parts := slices.Clone(c.parts)
	if parts == nil { // without the manifest, assume that the snapshot has the registers (part 0) and all companies
		for id := range message.CompanyID(min(x.Companies, message.MaxCompany) + 1) {
			parts = append(parts, id)
		}
	}
	return slices.DeleteFunc(parts, func(id message.CompanyID) bool { return c.has(id) || !s.owns(d, id) })
}
