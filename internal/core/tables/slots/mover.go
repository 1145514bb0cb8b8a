package slots

import (
	"encoding/hex"
	"errors"

	"dmalloc/message"
)

// A Mover has two tasks: Move runs the batches of a move (batch.go), and Repair brings outdated records up to date. Both use
// optimistic concurrency:
//
//  1. read gets a company's record and marker, as a side.
//  2. confirm checks in the directory that no restore has invalidated those reads.
//  3. The change that stores a new record (replace) also checks that the record and the marker are still as they were read.
//
// If a check fails, the step returns errAgain, and starts over after a pause.

// Cluster is what a Mover needs of its client. A method returns an error only if it got no reply.
type Cluster interface {
	// Decided reads the directory linearizably.
	Decided() (*message.Directory, error)
	// Send has a company's leader apply m at most once. It resolves the prepared transactions that a GET meets.
	Send(c message.CompanyID, m *message.Message) (*message.Message, error)
	// NewTxn returns an unused transaction ID.
	NewTxn() message.Txn
	// Resolve ends a transaction that is prepared in company c the way that its home decides, even if the caller has given up.
	// The cluster does that by itself if Resolve fails.
	Resolve(txn message.Txn, home, c message.CompanyID)
	// Pause waits before a step is repeated for the nth time. It fails if the caller has given up.
	Pause(n int) error
}

// The default size of a batch. Writers of its keys wait while it moves.
const (
	batchKeys  = 1024
	batchBytes = 256 << 10
)

// firstPatience is how many times a batch at first checks whether earlier transactions have released its keys, before it lets the
// waiting writers through and starts again.
const firstPatience = 4

// Mover moves slots of one table. It keeps no state between batches, so it may die at any step, and several may run at once.
type Mover struct {
	Cluster Cluster
	Table   *message.Table
	// Progress, if it is not nil, is called with the totals so far after each batch.
	Progress func(keys, bytes uint64)
	// BatchKeys overrides the number of keys that a batch moves.
	BatchKeys uint64

	prefix string // the table's ID in binary, with which its stored keys begin
}

// errAgain means that a step met a concurrent change, and changed nothing.
var errAgain = errors.New("the step must be repeated")

// side is what one company stored for the table when the mover read it. A change that the mover sends checks that it is still so.
type side struct {
	id            message.CompanyID
	record        *Record
	version       uint64 // of the record; 0 if there is none
	marker        uint64 // the marker's type; 0 if there is none
	markerVersion uint64
	index         uint64 // of the company's log when the record was read; it names the generation (SLOTS6)
}

// Move carries out the table's Move, or its cancellation. OutOfMemory means that the receiving company is full, Missing that the
// table is being dropped, and Stale that the directory has another move by now. Every failure leaves a valid placement.
func (mv *Mover) Move() error {
	move := mv.Table.Move
	if move == nil {
		return nil
	}
	if err := mv.init(); err != nil {
		return err
	}

	// Run batches until none is left. A batch that met a concurrent change is tried again after a pause.
	var keys, size uint64
	b := mv.newBatch()
	failures := 0
	for {
		done, err := b.run()
		switch {
		case errors.Is(err, errAgain):
			failures++
			err = mv.Cluster.Pause(failures)
		case err == nil && b.committed: // the batch has moved its keys, so start the next
			keys += b.keys
			size += b.bytes
			if mv.Progress != nil {
				mv.Progress(keys, size)
			}
			b = mv.newBatch()
			failures = 0
		}
		if done || err != nil {
			return err
		}
	}
}

// Repair makes all companies agree on the newest entry of each slot (SLOTS1, SLOTS2). It changes the owner of a key only where
// a recovery has rolled a company back, and is safe at any time.
func (mv *Mover) Repair() error { return mv.RepairIn(0) }

// RepairIn is Repair for company c alone, or for all if c is 0. It removes the keys that c has given away. For that it needs only
// the directory and, if c takes part in the current move, the move's other company.
func (mv *Mover) RepairIn(c message.CompanyID) error {
	if err := mv.init(); err != nil {
		return err
	}
	for failures := 1; ; failures++ {
		err := mv.repair(c)
		if !errors.Is(err, errAgain) {
			return err
		}
		if err := mv.Cluster.Pause(failures); err != nil {
			return err
		}
	}
}

// repair makes one attempt at RepairIn, for the company only, or for all companies if only is 0.
func (mv *Mover) repair(only message.CompanyID) error {
	t, err := mv.confirm()          // without sides, this only reads the table's current definition
	if err != nil || t.Moves == 0 { // a table that has never moved has nothing to repair
		return err
	}
	if only == 0 {
		// Reach counts the companies that may have keys of the table, plus the directory, which is company 0.
		all := make([]message.CompanyID, t.Reach()-1)
		for i := range all {
			all[i] = message.CompanyID(i + 1)
		}
		return mv.reconcile(0, all...)
	}

	// Repair the company from the directory alone first, which works even while the move's other company is down.
	err = mv.reconcile(only, only)
	if err != nil || !t.Move.Involves(only) {
		return err
	}
	return mv.reconcile(only, t.Move.From, t.Move.To)
}

// reconcile reads the records of some companies, and merges them with the directory's slot map into the newest entry of each slot.
// If the parameter only is 0, it stores the result in each of those companies that needs it. Otherwise it changes just that one.
func (mv *Mover) reconcile(only message.CompanyID, companies ...message.CompanyID) (err error) {
	sides := make([]side, len(companies))
	for i, c := range companies {
		sides[i], err = mv.read(c)
		if err != nil {
			return err
		}
	}

	t, err := mv.confirm(sides...)
	if err != nil {
		return err
	}
	newest := recordOf(t)
	for _, s := range sides {
		newest = newest.merge(s.record)
	}

	var again error
	for _, s := range sides {
		if s.record.sameRoutes(newest) { // it already sends every key to the right company
			continue
		}
		// The repair of a single company leaves the others alone. It also leaves that company's record, if the record is outdated
		// only about keys that are elsewhere: its share, the keys that it owns, is then right.
		if only != 0 && (s.id != only || s.record.sameShare(newest, only)) {
			continue
		}

		err := mv.adopt(s, newest)
		if errors.Is(err, errAgain) { // a running move must not hold up the other companies
			again = err
		} else if err != nil {
			return err
		}
	}
	return again
}

// init sets prefix.
func (mv *Mover) init() error {
	id, err := hex.DecodeString(mv.Table.ID)
	if err != nil || len(id) != message.TableID {
		return message.Errorf(message.Corrupt, "table %s has the invalid ID %s", mv.Table.Name, message.Quote(mv.Table.ID))
	}
	mv.prefix = string(id)
	return nil
}

// confirm returns the current definition of the table, provided that the sides were read in their companies' current generations.
// Otherwise a restore came after one of the reads, or had not reached that company yet, and its record may describe moves that
// the restore has undone (SLOTS6).
func (mv *Mover) confirm(sides ...side) (*message.Table, error) {
	d, err := mv.Cluster.Decided()
	if err != nil {
		return nil, err
	}
	t := d.Table(mv.Table.Name)
	if t == nil || t.ID != mv.Table.ID {
		return nil, mv.dropped()
	}
	for _, s := range sides {
		if c := d.Company(s.id); c == nil || c.Generation != message.GenerationOf(s.index) {
			return nil, errAgain
		}
	}
	return t, nil
}

func (mv *Mover) dropped() error {
	return message.Errorf(message.Missing, "cannot move the keys of %s: it is being dropped", mv.Table.Name)
}

// call is Send with a refusal as an error. The refusals that concurrent changes cause become errAgain. The reply is nil only if
// none came.
func (mv *Mover) call(c message.CompanyID, m *message.Message) (*message.Message, error) {
	a, err := mv.Cluster.Send(c, m)
	switch {
	case err != nil:
		return nil, err
	case a.Status == message.Conflict || a.Status == message.Aborted:
		return a, errAgain
	}
	return a, a.Err()
}

func (mv *Mover) get(c message.CompanyID, key []byte) (*message.Message, error) {
	m := message.New(message.GET)
	m.Data = key
	return mv.call(c, m)
}

// read returns the table's record and marker in one company.
func (mv *Mover) read(c message.CompanyID) (side, error) {
	s := side{id: c, record: Initial(LayoutOf(mv.Table))} // the record stays Initial if the company stores none
	a, err := mv.get(c, RecordKey(mv.prefix))
	if err != nil {
		return s, err
	}

	s.index = max(a.Index, 1) // a CHANGE with index 0 would be accepted in any generation
	s.version = a.GetReply().Version
	if s.version != 0 {
		s.record, err = Parse(a.Data)
		if err != nil || s.record.Layout != LayoutOf(mv.Table) {
			return s, errRecord
		}
	}
	a, err = mv.get(c, MarkerKey(mv.prefix))
	if err != nil {
		return s, err
	}
	s.markerVersion = a.GetReply().Version
	if s.markerVersion != 0 {
		s.marker = a.GetReply().Type
	}
	if s.marker == MarkerDropped {
		return s, mv.dropped()
	}
	return s, nil
}

// replace encodes the items that give a company a new record, provided that its record and its marker are as they were read.
// version is the new record's, or 0 to let the company choose.
func (mv *Mover) replace(s side, r *Record, version uint64) []byte {
	checkMarker := message.Item{Kind: message.CheckKey, Key: MarkerKey(mv.prefix), Value: s.markerVersion}
	b := message.AppendItem(nil, &checkMarker)
	checkRecord := message.Item{Kind: message.CheckKey, Key: RecordKey(mv.prefix), Value: s.version}
	b = message.AppendItem(b, &checkRecord)

	set := message.Item{Kind: message.SetKey, Key: RecordKey(mv.prefix), Data: r.Append(nil), Version: version}
	if move := mv.Table.Move; move != nil && move.Cancelled {
		set.Value = Returning
	}
	return message.AppendItem(b, &set)
}

// adopt gives one company a newer record, and removes the keys that it no longer owns. It moves no keys. The company
// refuses the change if it was restored or recovered after it was read.
func (mv *Mover) adopt(s side, r *Record) error {
	m := message.New(message.CHANGE)
	m.Index = s.index // names the generation that was read
	m.Data = mv.replace(s, r, 0)
	if !s.record.sameShare(r, s.id) {
		// The company's keys change, so make it remove all that r gives to others.
		m.Data = appendRanges(m.Data, mv.prefix, "", End)
	}
	_, err := mv.call(s.id, m)
	return err
}
