package salvage

import (
	"bytes"
	"encoding/hex"
	"math"
	"slices"

	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// A table's keys are divided into slots, which can move between companies. Each company stores a record of the slots that it
// owns. If the surviving replica of one company has missed a move, those records disagree. Salvage then settles on one placement
// of the slots, and rescues the keys that a company must give up but that their new company never received: it copies them
// there.
//
// That takes three passes over the companies, because only one is in memory at a time (SALVAGE6):
//
//  1. notePlacements notes each company's records, during the survey.
//  2. settleTables merges the records, and rescueKeys collects the keys from the companies that must give them up.
//  3. placeKeys gives each company its new record and the rescued keys, before it is written.

// placement is what a company stores about the slots of one table.
type placement struct {
	record  *slots.Record // which slots it owns; nil if it has no record
	dropped bool          // it has marked the table as dropped
	// next replaces record if the prepared batch of a move, txn, commits.
	next *slots.Record
	txn  message.Txn
}

// table is a table or namespace whose slots have moved.
type table struct {
	*slots.Settled // the placement of its slots that salvage has decided on
	name           string
	prefix         string                               // the binary ID, with which its keys start
	reach          int                                  // only companies with an ID below this may hold its keys
	rescued        map[message.CompanyID][]message.Item // the keys that each company must take over
}

// prefixOf returns the binary ID of a table.
func prefixOf(t *message.Table) string {
	id, _ := hex.DecodeString(t.ID) // the directory has validated it
	return string(id)
}

// notePlacements records the company's placement of each table, and the placements that its prepared transactions would set.
func (src *source) notePlacements(c *state, tables []message.Table) {
	src.placements = map[string]placement{}
	for i := range tables {
		var p placement
		p.record, p.dropped = c.Placement(prefixOf(&tables[i]))
		if p.record != nil || p.dropped {
			src.placements[prefixOf(&tables[i])] = p
		}
	}

	// A move writes the new record in a transaction, which may be prepared but not committed.
	for _, pending := range c.Pending() {
		data, _ := c.PreparedItems(pending.Txn)
		items, _ := message.ParseItems(data) // the company has validated them
		for _, x := range items {
			if x.Kind == message.SetKey && slots.IsRecord(x.Key) {
				prefix := string(x.Key[:message.TableID])
				p := src.placements[prefix]
				p.next, _ = slots.Parse(x.Data) // an invalid record counts as none
				p.txn = pending.Txn
				src.placements[prefix] = p
			}
		}
	}
}

// wasBeingDropped reports whether some company has marked a table as dropped.
func (s *salvager) wasBeingDropped(t message.Table) bool {
	return slices.ContainsFunc(s.companies[1:], func(src *source) bool { return src.placements[prefixOf(&t)].dropped })
}

// settleTables decides where the keys of each table belong, and collects those that are elsewhere (SALVAGE5).
func (s *salvager) settleTables() error {
	for i := range s.directory.Tables {
		t := &s.directory.Tables[i]
		// Collect each company's record, as it will be once its prepared transaction has ended.
		records := map[message.CompanyID]*slots.Record{}
		dropped := s.wasBeingDropped(*t)
		for _, src := range s.companies[1:] {
			p := src.placements[prefixOf(t)]
			if s.committed[p.txn] { // false if no move is prepared, because txn is then zero
				p.record = p.next
			}
			if p.record != nil {
				records[src.id] = p.record
			}
		}

		if dropped {
			s.warn("%s was being dropped; the nodes will finish that after the restore", t.Name)
		}
		neverMoved := t.Moves == 0 && len(records) == 0
		if dropped || neverMoved {
			continue
		}

		// Settle may update t, so t.Reach must be called after it.
		s.tables = append(s.tables, &table{
			Settled: slots.Settle(t, prefixOf(t), records),
			name:    t.Name,
			prefix:  prefixOf(t),
			reach:   t.Reach(),
			rescued: map[message.CompanyID][]message.Item{},
		})

		// The records may show that keys have moved to companies of which nothing else survives. Settle has then raised t.Reach.
		// Add those companies as missing.
		for id := len(s.companies); id < t.Reach(); id++ {
			missing := message.CompanyID(id)
			s.companies = append(s.companies, &source{id: missing, state: Missing})
			s.report.Parts = append(s.report.Parts, Part{"company " + missing.String(), Missing, noReplica})
		}
	}

	// Only a company whose record differs from the settled placement can have keys to give up.
	for _, src := range s.companies[1:] {
		differs := func(t *table) bool { return t.Differs(src.id) }
		if src.replica != nil && slices.ContainsFunc(s.tables, differs) {
			if err := s.rescueKeys(src); err != nil {
				return stepError(err, "company %s", src.id)
			}
		}
	}
	return nil
}

// rescueKeys collects the keys that a company must give up, and that their new companies lack. It adds them to the table's map
// rescued, from which placeKeys later writes them.
func (s *salvager) rescueKeys(src *source) error {
	c, err := s.load(src, nil)
	if err == nil {
		err = s.endTransactions(src, c)
	}
	if err != nil {
		return err
	}

	for key, e := range c.KeyTree().All {
		i := slices.IndexFunc(s.tables, func(t *table) bool { return bytes.HasPrefix(key, []byte(t.prefix)) })
		if i < 0 {
			continue
		}
		t := s.tables[i]
		to := t.Rescuer(c.id, key)
		if to == 0 { // the key stays here, or its new company has it
			continue
		}

		m := message.New(message.GET)
		m.Data = bytes.Clone(key)
		a := c.Read(m)
		if a.Err() != nil {
			return stepError(a.Err(), "read a key of %s", t.name)
		}
		t.rescued[to] = append(t.rescued[to], message.Item{
			Kind:     message.SetKey,
			Key:      m.Data,
			Value:    e.Kind, // the type of the value
			Data:     a.Data,
			Version:  e.Version,
			Deadline: e.Deadline(),
		})
	}
	return nil
}

// placeKeys gives a company the placement of each table, and the keys that were rescued for it.
func (s *salvager) placeKeys(c *state) error {
	// change applies one operation to c. A CAPACITY takes the new capacity in value, and a CHANGE takes encoded items.
	change := func(op message.Op, value uint64, items []byte) error {
		m := message.New(op)
		m.Value = value
		m.Data = items
		return c.apply(m)
	}

	for _, t := range s.tables {
		items := t.Adopt(c.id)    // the change that gives c the settled placement; nil if it needs none
		if int(c.id) >= t.reach { // the company can have no keys of this table
			continue
		}
		if items == nil && len(t.rescued[c.id]) == 0 {
			continue
		}
		if t.Lacks(c.id) {
			s.warn("company %s has missed a move of keys of %s; older copies of %s were found, and any others are lost, however old they are",
				c.id, t.name, plural.Count(len(t.rescued[c.id]), "key"))
		}

		// Lift the capacity while the keys are added. The restore checks whether they fit.
		capacity := c.Status().Capacity
		err := change(message.CAPACITY, math.MaxUint64, nil)
		if err == nil && items != nil {
			err = change(message.CHANGE, 0, items)
		}
		for _, x := range t.rescued[c.id] {
			version, _ := c.Version(x.Key)
			if err == nil && version < x.Version { // keep a newer version that the company already has (SLOTS3)
				err = change(message.CHANGE, 0, message.AppendItem(nil, &x))
			}
		}
		delete(t.rescued, c.id)
		if err == nil {
			err = change(message.CAPACITY, capacity, nil)
		}
		if err != nil {
			return stepError(err, "place the keys of %s", t.name)
		}
	}
	return nil
}
