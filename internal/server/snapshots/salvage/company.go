package salvage

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// surveyed is what the survey of one company has found, and what reconciling the other companies needs.
type surveyed struct {
	witness                                   // its evidence about the outcomes of transactions
	placements map[string]placement           // which slots of each table it owns, by binary table ID
	spanning   map[message.Txn]company.Extent // its parts of allocations that span companies, by the allocating transaction
	lostNames  []message.Name                 // its names that it must give up, because another allocation has them too
}

// surveyCompanies chooses the replica of each company, and loads it for the first time (SALVAGE6).
func (s *salvager) surveyCompanies() error {
	// Find the highest company ID. The surviving directory may be older than some companies, so consider the replicas too.
	last := message.CompanyID(len(s.directory.Companies) - 1)
	for _, d := range s.dirs {
		for _, r := range d.replicas {
			if r.Company <= message.MaxCompany {
				last = max(last, r.Company)
			}
		}
	}

	// choose calls s.survey with each candidate replica, the most advanced first, until one can be read.
	for id := message.CompanyID(1); id <= last; id++ {
		src, err := s.choose(id, "company "+id.String(), s.candidates(id), s.survey)
		if err != nil {
			return err
		}
		s.companies = append(s.companies, src)
	}

	survives := func(src *source) bool { return src.replica != nil }
	if !slices.ContainsFunc(s.companies, survives) {
		return message.Errorf(message.Corrupt, "no replica in these directories can be read; restore a backup instead, or run `dmalloc snap ls --data DIR` to look for a snapshot in them: %s", strings.Join(s.report.Warnings, "; "))
	}
	return nil
}

// survey loads a company, and fills in src.surveyed.
func (s *salvager) survey(src *source) error {
	src.witness = newWitness()
	c, err := s.load(src, src.observe) // observe sees each log entry, and notes the steps of transactions
	if err != nil {
		return err
	}
	s.learnOutcomes(src, c)
	src.notePlacements(c, s.directory.Tables)

	// An extent is the company's record of a block. Only that of an allocation that spans companies has a transaction.
	src.spanning = map[message.Txn]company.Extent{}
	const batchSize = 1024
	batch := c.Extents(0, batchSize)
	for len(batch) > 0 {
		for _, x := range batch {
			if !x.Txn.IsZero() {
				src.spanning[x.Txn] = x
			}
		}
		last := batch[len(batch)-1]
		batch = c.Extents(last.Address+1, batchSize)
	}

	eachName(c, func(n message.Name) { s.claim(n, src) }) // detects names that two allocations have
	return nil
}

// writeCompany loads a company again, reconciles it with the others and writes its chunks to out. It returns the name of the root
// chunk, and adds the names of the company's allocations to record, the snapshot's manifest.
func (s *salvager) writeCompany(
	out image.Sink,
	src *source,
	record *message.SnapshotRecord,
) (name image.Name, err error) {
	c, err := s.load(src, nil)
	if err != nil {
		return name, err
	}

	// Reconcile its transactions, its keys, its allocations and their names, in this order.
	s.reportPartial(src, c)
	if err := s.endTransactions(src, c); err != nil {
		return name, err
	}
	if err := s.placeKeys(c); err != nil {
		return name, err
	}
	s.checkSpanning(src, c)
	s.listNames(src, c, record)
	s.reportLeftovers(c)

	if err := c.Verify(); err != nil {
		return name, err
	}
	snapshot := c.Company.Snapshot()
	defer snapshot.End()
	name, _, err = snapshot.WriteChunks(out, new(company.ChunkCache))
	return name, err
}

// checkSpanning handles the allocations that span companies, in case the replica of some company has missed the allocation or
// the free. It warns of allocations that have lost blocks. It frees this company's block of an allocation that the home company
// does not have; the home is the company with the list of all blocks. It leaves allocations that were merely in progress, because
// the restored cluster completes them.
func (s *salvager) checkSpanning(src *source, c *state) {
	// has reports whether company id has a block of the allocation that txn made.
	has := func(id message.CompanyID, txn message.Txn) bool {
		return int(id) < len(s.companies) && !s.companies[id].spanning[txn].Txn.IsZero()
	}

	var broken []string
	orphans := 0
	for txn, x := range src.spanning {
		isLost := func(b message.Block) bool { return !has(b.Company, txn) }
		switch {
		case x.State == message.Allocated && slices.ContainsFunc(x.Blocks, isLost): // this company is the home
			broken = append(broken, x.Address.String())
		case x.State == message.Part && !has(x.HomeCompany, txn): // a block without a home, so nothing could read or free it
			m := message.New(message.DROP)
			m.Txn = txn
			if err := c.apply(m); err == nil {
				orphans++
			}
		}
	}

	slices.Sort(broken)
	if len(broken) > 0 {
		s.warn("these allocations span companies and have lost blocks, which cannot be read: %s; copy the rest, and free them", strings.Join(broken, ", "))
	}
	if orphans > 0 {
		s.warn("company %s: freed the blocks of %s that the other companies do not have",
			c.id, plural.Count(orphans, "allocation"))
	}
}

// reportLeftovers warns about data that the snapshot has but cannot serve, and about data that never reached the company.
func (s *salvager) reportLeftovers(c *state) {
	known := map[string]bool{message.LockTable: true} // binary table IDs; the table of locks is never listed
	for i := range s.directory.Tables {
		t := &s.directory.Tables[i]
		known[prefixOf(t)] = true
		if t.Pager != nil && t.Pager.Kind == message.PagerLive {
			s.warn("the live namespace %s lacks the edits of its last second, unless its nodes stopped cleanly", t.Name)
		}
	}

	unknown := 0
	for key := range c.KeyTree().All {
		if slots.Placed(key) && !known[string(key[:message.TableID])] { // only keys in a slot count; others are internal
			unknown++
		}
	}
	if unknown > 0 {
		s.warn("company %s has %s of tables or namespaces that the directory does not list; they cannot be read, and the nodes will delete them after the restore",
			c.id, plural.Count(unknown, "key"))
	}

	// Programs that map memory, and nodes with a write-back lease, may have had changes that they never sent to the company.
	unsaved := len(c.Mappings()) > 0
	for _, l := range c.AllLeases() {
		unsaved = unsaved || l.WriteBack
	}
	if unsaved {
		s.warn("company %s lacks any changes that were still in mapped memory or under a write-back lease", c.id)
	}
}

// stepError says which step of reconciling a company was refused.
func stepError(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), err)
}
