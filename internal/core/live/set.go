package live

import (
	"container/list"
	"iter"
	"maps"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// Set has a company's documents. The zero Set is empty, and has no versions to hand out.
type Set struct {
	docs       map[string]*doc
	lru        list.List // of docs, those that were asked for last at the end
	clock      uint64    // the version that was handed out last, or a later one
	maxVersion uint64    // the last one that may be
	bytes      int

	queue    []*doc // that the log lacks
	queued   uint64 // how many were ever put into the queue
	settled  uint64 // how many of those have left it
	inFlight int    // of the queue, that are under way

	waiting uint64 // footprints of the values in the queue
	sending uint64 // footprints of the values that are under way, which may be older than those

	recent recent
	// LogAnswers says that the cluster's format lets rows carry answers. Without it, answers end with the Set.
	LogAnswers bool
}

// doc is a document, or that there is none.
type doc struct {
	key       string
	version   uint64   // 0: it is not there
	logged    uint64   // the same in the log
	value     []byte   // as companies store it. It never changes
	sent      uint64   // the version in the last row that went out
	uncertain []uint64 // versions that the log may have instead of logged: it is not known what has become of their rows
	full      bool     // the log had no room for it
	dirty     bool     // the queue
	answers   unlogged
	element   *list.Element
}

const overhead = 256 // bytes that a document takes beside its key and value

func (d *doc) size() int { return overhead + len(d.key) + len(d.value) }

// footprint is the space that a document and its key need in the company. A removed document needs none.
func footprint(value []byte) uint64 {
	if len(value) == 0 {
		return 0
	}
	return company.Demand(len(value))
}

// Space is an upper bound of the room that the company needs to store what the log lacks.
func (s *Set) Space() uint64 { return company.SpaceForValues(s.waiting + s.sending) }

// Open gives the Set versions to hand out: those behind first, up to last.
func (s *Set) Open(first, last uint64) { s.clock, s.maxVersion = max(s.clock, first), last }

// Clock is the greatest version handed out so far. A read of the set is true at that version.
func (s *Set) Clock() uint64 { return s.clock }

// Tick hands out a version that no document gets.
func (s *Set) Tick() uint64 {
	s.clock++
	return s.clock
}

// Left is how many versions there are.
func (s *Set) Left() uint64 { return s.maxVersion - min(s.clock, s.maxVersion) }

// Bytes is how much memory the documents take.
func (s *Set) Bytes() int { return s.bytes }

// Dirty says whether the log lacks something.
func (s *Set) Dirty() bool { return len(s.queue) > 0 }

// Unwritten lists the documents that the log lacks, by their keys. One that was removed has version 0.
func (s *Set) Unwritten() map[string]message.Row {
	rows := make(map[string]message.Row, len(s.queue))
	for _, d := range s.queue {
		if d.version != d.logged {
			rows[d.key] = message.Row{Key: []byte(d.key), Version: d.version, Size: uint64(len(d.value))}
		}
	}
	return rows
}

// Load takes in a document as the log has it. Version 0 means that it is not there.
func (s *Set) Load(key string, version uint64, value []byte) {
	if s.docs == nil {
		s.docs = map[string]*doc{}
	}
	if s.docs[key] != nil {
		return
	}
	d := &doc{key: key, version: version, logged: version, value: value}
	d.element = s.lru.PushBack(d)
	s.docs[key] = d
	s.bytes += d.size()
}

// Get is a document; known says whether the Set has it, or knows that it is not there.
func (s *Set) Get(key []byte) (version uint64, value []byte, known bool) {
	d := s.docs[string(key)]
	if d == nil {
		return 0, nil, false
	}
	s.lru.MoveToBack(d.element)
	return d.version, d.value, true
}

// Keys are those of the documents that the Set has, in no order.
func (s *Set) Keys() iter.Seq[string] { return maps.Keys(s.docs) }

// Shrink forgets documents that the log has, too, the ones that were not asked for longest first, until the Set takes no more than limit
// bytes or has no such.
func (s *Set) Shrink(limit int) {
	for e := s.lru.Front(); e != nil && s.bytes > limit; {
		d := e.Value.(*doc)
		if e = e.Next(); !d.dirty {
			s.forget(d)
		}
	}
}

func (s *Set) forget(d *doc) {
	s.lru.Remove(d.element)
	delete(s.docs, d.key)
	s.bytes -= d.size()
}

// Out returns documents that are not in the log yet, the oldest changes first: up to most bytes, and at least one document. The caller
// reports the outcome to Kept or Failed before it calls Out again.
func (s *Set) Out(most int) (rows []byte, n int) {
	s.sending = 0
	for _, d := range s.queue {
		r := message.FeedRow{Key: []byte(d.key), Version: d.version, Before: d.logged}
		if d.version != d.logged { // otherwise the log lacks only answers
			r.Edit = d.value
		}
		row := company.AppendWriteBack(nil, r, d.answers.all)
		if n > 0 && len(rows)+len(row) > most {
			break
		}
		rows = append(rows, row...)
		d.sent, d.answers.sent = d.version, len(d.answers.all)
		s.sending += footprint(r.Edit)
		n++
	}
	s.inFlight = n
	return rows, n
}

// Kept takes in what has become of the rows that Out gave last. It gives the keys of documents that somebody else has changed in the log. again
// says that the log may lack something of them yet.
func (s *Set) Kept(results []byte) (lost []string, again bool) {
	sent := s.queue[:s.inFlight]
	s.queue = append([]*doc(nil), s.queue[s.inFlight:]...)
	s.settled += uint64(s.inFlight)
	s.inFlight, s.sending = 0, 0
	for i, d := range sent {
		d.dirty = false
		s.waiting -= footprint(d.value)
		switch results[i] {
		case company.PagedOut:
			d.logged, d.full, d.uncertain = d.sent, false, nil
			d.answers.logged()
		case company.PageNoRoom:
			d.full = true
		default:
			d.uncertain = slices.DeleteFunc(d.uncertain, func(v uint64) bool { return v == d.sent }) // that would be no refusal
			if n := len(d.uncertain); n > 0 {                                                        // one of those rows may have been done after all
				d.logged, d.uncertain, again = d.uncertain[n-1], d.uncertain[:n-1], true
				break
			}
			s.forget(d) // LIVE3
			lost = append(lost, d.key)
			continue
		}
		s.enqueue(d) // LIVE2
	}
	return lost, again
}

// Written returns a version up to which the log has all changes once it has the rows that are under way. It is 0 if more are waiting.
func (s *Set) Written() uint64 {
	if s.inFlight < len(s.queue) {
		return 0
	}
	return s.clock
}

// Sent is how many rows are under way.
func (s *Set) Sent() int { return s.inFlight }

// Failed takes in that nobody knows whether the rows are in the log.
func (s *Set) Failed() {
	for _, d := range s.queue[:s.inFlight] {
		if !slices.Contains(d.uncertain, d.sent) {
			d.uncertain = append(d.uncertain, d.sent)
		}
	}
	s.inFlight = 0
}

// enqueue has a document written back, if the log lacks what it is.
func (s *Set) enqueue(d *doc) {
	if !d.dirty && (d.version != d.logged || len(d.answers.all) > 0) {
		d.dirty = true
		s.waiting += footprint(d.value)
		s.queue = append(s.queue, d)
		s.queued++
	}
}

// Mark stands for the changes that the log lacked at one moment.
type Mark struct {
	queued   uint64
	inFlight bool // rows were under way then, and their documents may have had newer changes already
}

// Mark returns the mark of this moment. Until it has passed, the caller hands it to Extend after each Kept.
func (s *Set) Mark() Mark { return Mark{s.queued, s.inFlight > 0} }

// Extend makes m cover the documents that Kept has queued again, if they may still have changes from before m. again is Kept's
// result. Rows that were sent after m have all those changes, so constant edits cannot keep m from passing.
func (s *Set) Extend(m *Mark, again bool) {
	if again || m.inFlight {
		*m = Mark{queued: s.queued}
	}
}

// Passed reports whether each change before m is in the log, or the log had no room for it.
func (s *Set) Passed(m Mark) bool { return s.settled >= m.queued }

// become has a document be another one.
func (s *Set) update(d *doc, version uint64, value []byte) {
	s.bytes -= d.size()
	if d.dirty {
		s.waiting += footprint(value) - footprint(d.value)
	}
	d.version, d.value = version, value
	s.bytes += d.size()
	s.enqueue(d)
}
