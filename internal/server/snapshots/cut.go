package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// The life of a cut:
//
//  1. Applying a SNAP entry captures a company's state, and enqueueCuts queues it.
//  2. The service's goroutine (run) writes it under a temporary label with writeCut, and passes the outcome to finishCut.
//  3. The client's KEPT request gets that outcome from awaitCut. The request may arrive even before step 1.
//  4. The client sends the manifest, whose label replaces the temporary labels of the cuts.
//
// The client may die at any point, so what a cut leaves behind expires after cutTTL, unless the client shows that it is still
// waiting (keepAlive). These maps of the Service hold that state, under s.mu:
//
//	results  by cut: its outcome, and the requests that wait for it
//	recent   by label: its protection from garbage collection
//	awaited  by token: when the client last said that it is waiting
//	stored   by token: the snapshot whose manifest has arrived, for the cuts that are written after step 4

const (
	maxQueuedCuts = 2 * message.MaxCompany // each queued cut keeps its company's pages in memory
	maxCutResults = 1024                   // limits each of the maps s.results, s.stored and s.awaited
	maxCutWaiters = 16                     // KEPT requests per cut
	cutTTL        = 2 * time.Minute        // a snapshot that shows no activity for this long is abandoned
)

// cutID identifies one company's part of a snapshot that is being taken.
type cutID struct {
	company message.CompanyID
	token   uint64
}

const cutPrefix = "cut "

func (c cutID) label() string { return fmt.Sprintf("%s%016x %s", cutPrefix, c.token, c.company) }

// pendingCut is a frozen company state that waits to be written.
type pendingCut struct {
	cutID
	company.Moment                // the captured state; its method End releases it
	replica        *owner.Replica // whose state it is; nil if that was still starting
}

// cutResult is the outcome of writing a cut, and the KEPT requests that wait for it. Whichever of the cut and a request arrives
// first creates it.
type cutResult struct {
	since   time.Time                   // cutTTL counts from here
	queued  bool                        // enqueueCuts has received the cut; it stays set afterward
	done    bool                        // finishCut has set kept and err
	kept    message.Kept                // the reply to KEPT, which describes the written image
	err     error                       // why the cut was not written
	waiters []func(message.Kept, error) // called and cleared by finishCut
}

// enqueueCuts queues the cuts that an entry has made. It runs on the apply goroutine, so it refuses a cut when the
// queue is full (SNAPSHOTS1).
func (s *Service) enqueueCuts(id message.CompanyID, applied *company.Applied) {
	for _, m := range applied.Cuts {
		if !s.cfg.Open() { // the node is still replaying its log, and must not write old cuts again
			m.End() // releases the captured state
			continue
		}

		c := pendingCut{cutID{id, m.Token}, m, s.host.Replica(id)}
		s.mu.Lock()
		s.resultOf(c.cutID).queued = true
		s.mu.Unlock()
		select {
		case s.queue <- c:
		default:
			c.End()
			err := message.Errorf(message.Busy, "the snapshot queue of node %s is full (%d companies); try again", s.host.ID(), maxQueuedCuts)
			s.finishCut(c.cutID, message.Kept{}, err)
		}
	}
}

// writeCut writes a cut as a chunk tree, under a temporary label that keeps it until it belongs to a snapshot.
func (s *Service) writeCut(c pendingCut) (message.Kept, error) {
	st, err := s.writableStore()
	if err != nil {
		return message.Kept{}, err
	}
	kept, failure := s.writeCutTo(st, c)
	if failure == nil {
		return kept, nil
	}
	if damage, ok := errors.AsType[*integrity.Damage](failure); ok {
		return message.Kept{}, s.withdraw(c, damage)
	}

	// The write may have been the first to meet a damaged index. In that case writableStore now replaces the store, and the cut
	// gets a second attempt.
	replacement, err := s.writableStore()
	if err != nil || replacement == st {
		return kept, cmp.Or(err, failure)
	}
	delete(s.previous, c.company) // the cache describes chunks in the old store
	return s.writeCutTo(replacement, c)
}

// withdraw takes the replica of a cut with damaged memory out of service, and returns the error for the client. Usually the other
// owners are a majority, and this node later copies their image. Otherwise Stale makes the client take another cut.
func (s *Service) withdraw(c pendingCut, damage *integrity.Damage) error {
	delete(s.previous, c.company) // the damage may be in the cache
	if r := cmp.Or(c.replica, s.host.Replica(c.company)); r != nil {
		r.Withdraw(message.FoundBySnapshot, damage)
	}
	return message.Errorf(message.Stale, "node %s %v, and is repairing its replica of company %s; try again", s.host.ID(), damage, c.company)
}

// writeCutTo makes one attempt of writeCut, with the given store.
func (s *Service) writeCutTo(st *chunkstore.Store, c pendingCut) (kept message.Kept, err error) {
	// The cache describes the company's previous cut, which lets WriteChunks skip what has not changed.
	cache := s.previous[c.company]
	if cache == nil {
		cache = new(company.ChunkCache)
		s.previous[c.company] = cache
	}

	d := st.Draft()
	name, kept, err := c.write(cancelableSink{s.host.Context(), d}, cache)
	if err == nil {
		err = s.readBack(st, name)
	}
	if err == nil {
		kept.Added = d.Added()
		// The directory never lists a cut, so only cutTTL ends the label's protection.
		s.protectLabel(c.label(), never)
		err = d.CommitNoSync(c.label(), message.JSON(kept), name) // the commit of the manifest makes it durable
	}
	if err != nil {
		return kept, errors.Join(err, d.Abort())
	}
	return kept, nil
}

// write passes the cut's chunks to sink, and describes them. If the state is damaged, it returns the *integrity.Damage, and sink has
// received only chunks that are intact.
func (c pendingCut) write(sink image.Sink, cache *company.ChunkCache) (name image.Name, kept message.Kept, err error) {
	defer integrity.Catch(&err)
	name, im, err := c.WriteChunks(sink, cache)
	kept = message.Kept{
		Company:     c.company,
		Image:       name.String(),
		Allocations: im.Allocations,
		Size:        im.Size,
		Tree:        c.ReceiptTree(),
	}
	return name, kept, err
}

// readBack verifies a new image by reading those of its chunks that are suspect.
//
// A restore takes a cut while it blocks writes, but these reads add little to that pause. The restore has taken another cut just
// before it blocked writes, which has already read most of the chunks.
func (s *Service) readBack(st *chunkstore.Store, root image.Name) error {
	intact, err := st.Intact(s.host.Context(), root)
	if err == nil && !intact {
		return message.Errorf(message.Unavailable, "node %s found a damaged file while it was writing the snapshot; try again", s.host.ID())
	}
	return err
}

// storedManifest records which snapshot the cuts with a token belong to.
type storedManifest struct {
	id    string              // of the snapshot
	parts []message.CompanyID // the companies that have a part in it
	since time.Time           // when the manifest was stored
}

// noteManifest remembers a stored manifest for removeLateCuts.
func (s *Service) noteManifest(token uint64, id string, parts []message.CompanyID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.stored) < maxCutResults {
		s.stored[token] = storedManifest{id, parts, time.Now()}
	}
}

// removeLateCuts removes the labels of the cuts that this node wrote after it had stored their snapshot's manifest. That happens
// if the node is slower than the majority. The labels would otherwise retain their chunks for cutTTL, even after the snapshot
// has been removed. The caller must first have added the roots of those cuts to the snapshot's own label.
func (s *Service) removeLateCuts(st *chunkstore.Store, id string) error {
	var labels []string
	s.mu.Lock()
	for token, m := range s.stored {
		if m.id != id {
			continue
		}
		for _, company := range m.parts {
			labels = append(labels, cutID{company, token}.label())
		}
	}
	s.mu.Unlock()

	for _, label := range labels {
		_, found, err := st.Label(label) // check first, because Remove starts a compaction even if the label is absent
		if found && err == nil {
			_, err = st.Remove(label)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// cancelableSink aborts the writing of a cut when the node stops.
type cancelableSink struct {
	ctx context.Context
	image.Sink
}

func (s cancelableSink) Put(n image.Name, p image.Piece) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	return s.Sink.Put(n, p)
}

// resultOf returns the result of a cut, creating it if necessary. The caller holds s.mu.
func (s *Service) resultOf(id cutID) *cutResult {
	m := s.results[id]
	if m == nil {
		m = &cutResult{since: time.Now()}
		s.results[id] = m
	}
	return m
}

// finishCut records the outcome of a cut and notifies its waiters.
func (s *Service) finishCut(id cutID, kept message.Kept, err error) {
	s.mu.Lock()
	m := s.resultOf(id)
	m.done = true
	m.kept = kept
	m.err = err
	waiting := m.waiters
	m.waiters = nil
	s.mu.Unlock()

	for _, tell := range waiting {
		tell(kept, err)
	}
}

// awaitCut calls tell when a cut has been written or has failed.
func (s *Service) awaitCut(id cutID, tell func(message.Kept, error)) {
	s.mu.Lock()
	if s.results[id] == nil && len(s.results) >= maxCutResults {
		s.mu.Unlock()
		tell(message.Kept{}, message.Errorf(message.Busy, "node %s has reached the limit of %d snapshots in progress; try again", s.host.ID(), maxCutResults))
		return
	}
	m := s.resultOf(id)
	if !m.done && len(m.waiters) < maxCutWaiters {
		m.waiters = append(m.waiters, tell)
		s.mu.Unlock()
		return
	}

	// The cut is finished, or has too many waiters. Answer at once.
	kept, err := m.kept, m.err
	if !m.done {
		err = message.Errorf(message.Busy, "%d requests are already waiting for company %s of this snapshot; try again", maxCutWaiters, id.company)
	}
	s.mu.Unlock()
	tell(kept, err)
}

// renewCuts restarts cutTTL for the finished cuts with a token. The caller holds s.mu.
func (s *Service) renewCuts(token uint64) {
	for id, m := range s.results {
		if id.token == token && m.done {
			m.since = time.Now()
			s.renewLabel(id.label())
		}
	}
}

// renewLabel restarts the protection of a label, if it has any. The caller holds s.mu.
func (s *Service) renewLabel(label string) {
	if p, protected := s.recent[label]; protected {
		s.recent[label] = protection{time.Now(), p.unlistedAt}
	}
}

// keepAlive notes that a client still waits for other parts of a snapshot. It restarts cutTTL for the cuts with the token, and
// for the labels of the snapshot with the given ID, so that the parts that are stored here stay (SNAPSHOTS6).
func (s *Service) keepAlive(token uint64, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.awaited[token]; known || len(s.awaited) < maxCutResults {
		s.awaited[token] = time.Now()
	}
	s.renewCuts(token)
	s.renewLabel(snapshotPrefix + id)
	s.renewLabel(pendingPrefix + id)
}

// LastAwaited returns when a client last said that it waits for the snapshot with a token, or the zero time.
func (s *Service) LastAwaited(token uint64) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.awaited[token]
}

// expireCuts discards the results that have been idle for cutTTL, fails their waiters, and reports whether any results remain. A
// cut in the queue does not expire.
func (s *Service) expireCuts() (left bool) {
	s.mu.Lock()
	var tell []func(message.Kept, error)
	for id, m := range s.results {
		waitsInQueue := m.queued && !m.done
		if !waitsInQueue && time.Since(m.since) >= cutTTL {
			tell = append(tell, m.waiters...)
			delete(s.results, id)
		}
	}
	left = len(s.results) > 0
	s.mu.Unlock()

	for _, f := range tell {
		f(message.Kept{}, message.Errorf(message.Unavailable, "node %s did not receive this snapshot within %v; take it again", s.host.ID(), cutTTL))
	}
	return left
}
