package watch

// In a namespace with a custom pager, the cluster only caches documents, and a user's program is their source. What the cluster
// has is therefore not fresh until that pager has supplied the document (WATCH7).
//
// A copy numbers its reads and checks: c.requests is the last one sent, and c.answered the last one answered.

// source says whether a custom pager has confirmed a copy.
type source uint8

const (
	confirmed   source = iota // the pager has supplied the document, or there is no pager
	unconfirmed               // the pager has been asked
	unavailable               // the pager is not running, or has failed
)

// awaitsPager reports whether the watcher's states must be marked as not fresh, because the pager has not supplied the document,
// or the copy has not been revalidated since it did. Once a watcher has had a fresh state, it gets all later events as usual.
func (it *item) awaitsPager() bool {
	return !it.fresh && (it.c.source != confirmed || it.c.pagerRequest > it.c.answered)
}

// AwaitPager makes the states of a watched document count as not fresh until PagerAnswered.
func (b *Board) AwaitPager(key string) {
	if c := b.copies[key]; c != nil {
		c.source = unconfirmed
	}
}

// PagerAnswered records that the pager's version of a document is stored in the cluster or, if ok is false, that it is unavailable
// for now. The feed may not have reported that version yet, so the copy is revalidated before it counts as fresh.
func (b *Board) PagerAnswered(key string, ok bool) {
	c := b.copies[key]
	next := unavailable
	if ok {
		next = confirmed
	}
	if c == nil || c.source == next || len(c.items) == 0 {
		return
	}

	c.source = next
	if ok {
		// The next request is the first that is sure to see the pager's version. minRequest makes queueCheck send it.
		c.pagerRequest = c.requests + 1
		c.minRequest = c.pagerRequest
		b.queueCheck(c)
	}
	for _, it := range c.items {
		b.queue(it) // its watcher may have an event now
	}
}

// uncachedEvent tells a watcher that has nothing to show that the document is not cached, if the pager cannot supply it either. A
// watcher that has a copy keeps it, because the document may still exist.
func (b *Board) uncachedEvent(it *item) (Event, bool) {
	// No event goes to a watcher that has a state, that wants only fresh events, or that has already been told.
	wantsEvent := !it.hasState && !it.sync && !it.uncached
	if it.c.source != unavailable || !wantsEvent || !b.fresh(it.c) {
		return Event{}, false
	}
	it.uncached = true
	return Event{Kind: Gone, Name: it.name, State: it.c.state, Cached: true}, true
}
