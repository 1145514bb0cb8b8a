package salvage

import (
	"bytes"
	"encoding/hex"
	"math"
	"slices"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// placement is what a company stores about the slots of one table.
type placement struct {
	record  *slots.Record
	dropped bool
	// next replaces record if the prepared batch of a move, txn, commits.
	next *slots.Record
	txn  message.Txn
}

// table is a table or namespace whose slots have moved.
type table struct {
	*slots.Settled
	name    string
	prefix  string
	reach   int
	rescued map[message.CompanyID][]message.Item // the keys that each company must take over
}

// prefixOf returns the binary ID of a table.
func prefixOf(t *message.Table) string {
	id, _ := hex.DecodeString(t.ID) // the directory has validated it
	return string(id)
}

func (src *source) notePlacements(c *state, tables []message.Table) {
	src.placements = map[string]placement{}
	for i := range tables {
		var p placement
		if p.record, p.dropped = c.Placement(prefixOf(&tables[i])); p.record != nil || p.dropped {
			src.placements[prefixOf(&tables[i])] = p
		}
	}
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
		records, dropped := map[message.CompanyID]*slots.Record{}, s.wasBeingDropped(*t)
		for _, src := range s.companies[1:] {
			p := src.placements[prefixOf(t)]
			if s.committed[p.txn] {
				p.record = p.next
			}
			if p.record != nil {
				records[src.id] = p.record
			}
		}
		if dropped {
			s.warn("%s was being dropped; the nodes will finish that after the restore", t.Name)
		}
		if dropped || t.Moves == 0 && len(records) == 0 {
			continue
		}
		settled := slots.Settle(t, prefixOf(t), records)
		s.tables = append(s.tables, &table{settled, t.Name, prefixOf(t), t.Reach(), map[message.CompanyID][]message.Item{}})
		for id := len(s.companies); id < t.Reach(); id++ { // only a placement record has heard of it
			s.companies = append(s.companies, &source{id: message.CompanyID(id), state: Missing})
			s.report.Parts = append(s.report.Parts, Part{"company " + message.CompanyID(id).String(), Missing, noReplica})
		}
	}
	for _, src := range s.companies[1:] {
		if src.replica != nil && slices.ContainsFunc(s.tables, func(t *table) bool { return t.Differs(src.id) }) {
			if err := s.rescueKeys(src); err != nil {
				return stepError(err, "company %s", src.id)
			}
		}
	}
	return nil
}

// rescueKeys copies the keys that a company must give up, and that their new companies lack.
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
		if to := s.tables[i].Rescuer(c.id, key); to != 0 {
			m := message.New(message.GET)
			m.Data = bytes.Clone(key)
			a := c.Read(m)
			if a.Err() != nil {
				return stepError(a.Err(), "read a key of %s", s.tables[i].name)
			}
			s.tables[i].rescued[to] = append(s.tables[i].rescued[to],
				message.Item{Kind: message.SetKey, Key: m.Data, Value: e.Kind, Data: a.Data, Version: e.Version, Deadline: e.Deadline()})
		}
	}
	return nil
}

// placeKeys gives a company the placement of each table, and the keys that were rescued for it.
func (s *salvager) placeKeys(c *state) error {
	change := func(op message.Op, value uint64, items []byte) error {
		m := message.New(op)
		m.Value, m.Data = value, items
		return c.apply(m)
	}
	for _, t := range s.tables {
		items := t.Adopt(c.id)
		if int(c.id) >= t.reach || items == nil && len(t.rescued[c.id]) == 0 {
			continue
		}
		if t.Lacks(c.id) {
			s.warn("company %s has missed a move of keys of %s; older copies of %s were found, and any others are lost, however old they are", c.id, t.name, count(len(t.rescued[c.id]), "key"))
		}
		capacity := c.Status().Capacity // the restore checks whether the keys fit
		err := change(message.CAPACITY, math.MaxUint64, nil)
		if err == nil && items != nil {
			err = change(message.CHANGE, 0, items)
		}
		for _, x := range t.rescued[c.id] {
			if version, _ := c.Version(x.Key); err == nil && version < x.Version { // SLOTS3
				err = change(message.CHANGE, 0, message.AppendItem(nil, &x))
			}
		}
		if delete(t.rescued, c.id); err == nil {
			err = change(message.CAPACITY, capacity, nil)
		}
		if err != nil {
			return stepError(err, "place the keys of %s", t.name)
		}
	}
	return nil
}
