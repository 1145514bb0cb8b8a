package live

import (
	"container/list"
	"iter"
	"maps"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// A cached document may be ahead of the log. An example shows the three versions that a doc keeps:
//
//	               version  sent  logged
//	Load           5        -     5       clean
//	update         6        -     5       dirty: it joins the queue
//	NextWriteBack  6        6     5       in flight, as the row "replace version 5 with 6"
//	update         7        6     5       it changes again meanwhile
//	WriteBackDone  7        6     6       still dirty, so it moves to the end of the queue
//
// One write-back is in flight at a time, and it covers a prefix of the queue. If its outcome is unknown (Failed), the log has
// either 5 or 6, so 6 is added to the document's uncertain versions. The next row still expects 5. If the log refuses that row,
// it is sent again with 6 as the expected version. Only when no uncertain version is left has someone else changed the document.

// Set caches a company's documents. The zero value is empty, and has no versions to issue.
type Set struct {
	docs       map[string]*doc
	lru        list.List // of docs, least recently used first
	clock      uint64    // at least the last version issued
	maxVersion uint64    // the last version that may be issued; set by Open
	bytes      int       // the memory that the documents use

	queue    []*doc // the dirty documents, in the order in which they became dirty
	queued   uint64 // total number of additions to the queue
	settled  uint64 // total number of removals, which are in the same order; a Mark compares the two
	inFlight int    // length of the queue's prefix that is being written back

	// These sums of footprints give the space that the company needs for the dirty documents (Space).
	waiting uint64 // of the current values of all documents in the queue
	sending uint64 // of the values in flight, which may be older than the current ones

	recent recent // the replies that cannot go to the log
}

// doc is a cached document, or a record of its absence.
type doc struct {
	content
	sum       uint64        // of content (LIVE5)
	logged    uint64        // its version in the log
	sent      uint64        // the version in its last write-back
	uncertain []uint64      // versions whose write-back has an unknown outcome, so the log may have one of them instead of logged
	full      bool          // its last write-back failed, because the company had no space for it
	dirty     bool          // it is in the queue
	answers   unlogged      // the replies to its changes that the log does not have yet
	element   *list.Element // its place in Set.lru
}

// content is what readers see of a document, and what is written back.
type content struct {
	key     string
	version uint64 // 0 if it does not exist
	value   []byte // the stored encoding; immutable
}

func (d *doc) setContent(c content) {
	d.content = c
	d.sum = integrity.DeepSum(&d.content)
}

func (d *doc) intact() bool { return integrity.DeepSum(&d.content) == d.sum }

// check calls integrity.Fail unless d is intact.
func (d *doc) check() {
	if !d.intact() {
		integrity.Fail("a live document that was not written back yet")
	}
}

const overhead = 256 // memory of a document in addition to its key and value

func (d *doc) size() int { return overhead + len(d.key) + len(d.value) }

// footprint is the space that a document and its key need in the company. A removed document needs none.
func footprint(value []byte) uint64 {
	if len(value) == 0 {
		return 0
	}
	return company.Demand(len(value))
}

// Space returns an upper bound on the space that the company needs for the dirty documents.
func (s *Set) Space() uint64 { return company.SpaceForValues(s.waiting + s.sending) }

// Open allows the Set to issue the versions in (first, last].
func (s *Set) Open(first, last uint64) {
	s.clock = max(s.clock, first)
	s.maxVersion = last
}

// Clock returns the greatest version issued so far. A read of the Set is valid as of that version.
func (s *Set) Clock() uint64 { return s.clock }

// Tick issues a version that no document gets.
func (s *Set) Tick() uint64 {
	s.clock++
	return s.clock
}

// Left returns the number of versions that can still be issued.
func (s *Set) Left() uint64 { return s.maxVersion - min(s.clock, s.maxVersion) }

// Bytes returns the memory that the documents use.
func (s *Set) Bytes() int { return s.bytes }

// Dirty reports whether anything needs to be written back.
func (s *Set) Dirty() bool { return len(s.queue) > 0 }

// Unwritten returns the documents whose version is not in the log, by key. A removed one has version 0.
func (s *Set) Unwritten() map[string]message.Row {
	rows := make(map[string]message.Row, len(s.queue))
	for _, d := range s.queue {
		d.check()
		if d.version != d.logged {
			rows[d.key] = message.Row{Key: []byte(d.key), Version: d.version, Size: uint64(len(d.value))}
		}
	}
	return rows
}

// Load caches a document from the log, unless it is already cached. Version 0 means that it does not exist.
func (s *Set) Load(key string, version uint64, value []byte) {
	if s.docs == nil {
		s.docs = map[string]*doc{}
	}
	if s.docs[key] != nil {
		return
	}
	d := &doc{logged: version}
	d.setContent(content{key, version, value})
	d.element = s.lru.PushBack(d)
	s.docs[key] = d
	s.bytes += d.size()
}

// Verify checks a document, if it is cached, and must precede each request that uses it (LIVE5). It evicts a damaged document
// that is clean, so that the caller loads it again. For a dirty one it calls integrity.Fail.
func (s *Set) Verify(key []byte) (evicted bool) {
	d := s.docs[string(key)]
	switch {
	case d == nil:
	case d.dirty:
		d.check()
	case !d.intact():
		s.forget(d)
		return true
	}
	return false
}

// Get returns a document. known reports whether the Set has cached the document or its absence.
func (s *Set) Get(key []byte) (version uint64, value []byte, known bool) {
	d := s.docs[string(key)]
	if d == nil {
		return 0, nil, false
	}
	s.lru.MoveToBack(d.element)
	return d.version, d.value, true
}

// Keys returns the cached keys in no particular order.
func (s *Set) Keys() iter.Seq[string] { return maps.Keys(s.docs) }

// Shrink evicts clean documents, least recently used first, until the Set uses at most limit bytes or has none left.
func (s *Set) Shrink(limit int) {
	for e := s.lru.Front(); e != nil && s.bytes > limit; {
		d := e.Value.(*doc)
		e = e.Next()
		if !d.dirty {
			s.forget(d)
		}
	}
}

// forget evicts d, which must not be in the queue.
func (s *Set) forget(d *doc) {
	s.lru.Remove(d.element)
	delete(s.docs, d.key)
	s.bytes -= d.size()
}

// NextWriteBack encodes documents that are not in the log yet, the oldest changes first: up to limit bytes, and at least one
// document. n is their number. The caller reports the outcome to WriteBackDone or Failed before it calls NextWriteBack again.
func (s *Set) NextWriteBack(limit int) (rows []byte, n int) {
	s.sending = 0
	for _, d := range s.queue {
		d.check()
		// The log accepts the row only if it still has the version Before (LIVE3). Here, Edit carries the whole value.
		r := message.FeedRow{Key: []byte(d.key), Version: d.version, Before: d.logged}
		if d.version != d.logged { // otherwise the log lacks only answers
			r.Edit = d.value
		}
		row := company.AppendWriteBack(nil, r, d.answers.all)
		if n > 0 && len(rows)+len(row) > limit {
			break
		}
		rows = append(rows, row...)
		// Record what the row contains, for WriteBackDone and Failed. The document may change again before they are called.
		d.sent = d.version
		d.answers.sent = len(d.answers.all)
		s.sending += footprint(r.Edit)
		n++
	}
	s.inFlight = n
	return rows, n
}

// WriteBackDone processes the results for the rows from the last NextWriteBack, one byte for each row. lost lists the documents
// that someone else has changed in the log. again reports that some rows must be resent, because an earlier attempt may have
// succeeded.
func (s *Set) WriteBackDone(results []byte) (lost []string, again bool) {
	// Take all sent documents out of the queue. The loop queues again those of which the log still lacks something.
	sent := s.queue[:s.inFlight]
	s.queue = append([]*doc(nil), s.queue[s.inFlight:]...)
	s.settled += uint64(s.inFlight)
	s.inFlight = 0
	s.sending = 0

	for i, d := range sent {
		d.dirty = false
		s.waiting -= footprint(d.value)
		switch results[i] {
		case company.PagedOut: // the log has the row
			d.logged = d.sent
			d.full = false
			d.uncertain = nil
			d.answers.logged()
		case company.PageNoSpace:
			d.full = true
		default: // company.PageChanged
			// The log has another version than expected. It is not the one that was sent, or the row would have been accepted.
			d.uncertain = slices.DeleteFunc(d.uncertain, func(v uint64) bool { return v == d.sent })
			if n := len(d.uncertain); n > 0 { // an earlier write-back may have succeeded, so try again from that version
				d.logged = d.uncertain[n-1]
				d.uncertain = d.uncertain[:n-1]
				again = true
				break // leaves the switch, so the document is queued again
			}
			s.forget(d) // someone else has changed it (LIVE3)
			lost = append(lost, d.key)
			continue
		}
		s.enqueue(d) // LIVE2
	}
	return lost, again
}

// Written returns a version up to which the log will have all changes once the rows in flight are applied. The caller asks just
// after NextWriteBack. If more documents are queued, it returns 0, which promises nothing.
func (s *Set) Written() uint64 {
	if s.inFlight < len(s.queue) {
		return 0
	}
	return s.clock
}

// Sent returns the number of rows in flight.
func (s *Set) Sent() int { return s.inFlight }

// Failed records that the outcome of the rows in flight is unknown. Their documents stay in the queue, and so are sent again.
func (s *Set) Failed() {
	for _, d := range s.queue[:s.inFlight] {
		if !slices.Contains(d.uncertain, d.sent) {
			d.uncertain = append(d.uncertain, d.sent)
		}
	}
	s.inFlight = 0
}

// enqueue queues d for write-back if the log lacks its version or its replies.
func (s *Set) enqueue(d *doc) {
	if !d.dirty && (d.version != d.logged || len(d.answers.all) > 0) {
		d.dirty = true
		s.waiting += footprint(d.value)
		s.queue = append(s.queue, d)
		s.queued++
	}
}

// Mark identifies the changes that were not in the log at one moment, so that a caller can wait until they are. The caller gets
// a Mark, passes it to Extend after each WriteBackDone, and is done when Passed is true.
type Mark struct {
	queued   uint64 // Set.queued at that moment
	inFlight bool   // rows were in flight, and their documents may already have had newer changes
}

// Mark returns the mark of this moment.
func (s *Set) Mark() Mark { return Mark{s.queued, s.inFlight > 0} }

// Extend moves m to the end of the queue if the write-back that has just ended may not have covered m's changes. WriteBackDone
// has then queued their documents again, after m. There are two such cases:
//
//   - The rows were sent before m was taken, so they may lack changes that m includes.
//   - The rows must be resent, which WriteBackDone has reported in again.
//
// In any other case the rows had all of m's changes, and m stays. So continuous edits cannot keep m from passing.
func (s *Set) Extend(m *Mark, again bool) {
	if again || m.inFlight {
		*m = Mark{queued: s.queued}
	}
}

// Passed reports whether each change before m is in the log, or was refused for lack of space.
func (s *Set) Passed(m Mark) bool { return s.settled >= m.queued }

// update sets the version and value of d, and queues it for write-back.
func (s *Set) update(d *doc, version uint64, value []byte) {
	s.bytes -= d.size()
	if d.dirty { // waiting counts the old value; for a clean document, enqueue adds the new one
		s.waiting += footprint(value) - footprint(d.value)
	}
	d.setContent(content{d.key, version, value})
	s.bytes += d.size()
	s.enqueue(d)
}
