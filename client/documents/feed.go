package documents

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/feed"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/documents/watch"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	readTimeout      = feed.PollWait + feed.UnreachableTimeout
	maxReadsInFlight = 4                // concurrent read requests per poller
	maxReadBatch     = 512              // documents per read request
	maxCheckBatch    = message.MaxItems // documents per revalidation request
)

// changeFeed is the I/O side of a client's document watches. The state machine watch.Board decides what to read and what to
// report; changeFeed sends the requests and runs the timers.
//
// A company's feed says only which documents have changed, so a change reaches a watcher in three steps:
//
//  1. The company's poller long-polls the feed (FEED), and passes the changed keys to the Board (poller.run).
//  2. The Board asks for the documents whose cached copies (watch.Copy) are out of date. The poller reads them from the leader,
//     one with GET or many with REFRESH, and passes them to the Board (startRequests, poller.read).
//  3. The Board now has events for some watchers. They are woken, and fetch the events with DocumentWatch.Next.
//
// When a feed begins or has a gap, any copy may be out of date. In step 2, the Board then asks for revalidations, which it calls
// checks: a REFRESH that compares versions, and returns no values (poller.revalidate).
//
// A company has two feeds. Any owner serves the one for documents in the log. Only the leader serves the one for live documents,
// whose ID is the company's with liveFeedFlag. The Board treats each feed as a company of its own, so the company IDs that it
// takes and returns are really feed IDs.
//
// A watch is bound to its documents' keys and feeds, which change if, for example, the namespace is recreated. A namespace's
// fingerprint (namespaceFingerprint) changes in those cases. After each poll, rebindNamespaces compares the fingerprints with
// the directory.
//
// While there are no watchers, changeFeed has no goroutines and sends nothing.
type changeFeed struct {
	store  *kv.Store
	source feed.Source // sends the long polls, to one owner after another

	mu               sync.Mutex // guards the fields below
	board            watch.Board
	watchers         map[*watch.Watcher]bool
	pollers          map[message.CompanyID]*poller // by feed ID
	stopping         []context.Context             // one for each canceled poller or session; it ends with their goroutines
	checkedDirectory *message.Directory            // the last directory that was compared with namespaces
	namespaces       map[string]string             // the fingerprint of each namespace that is or was watched, by name
	pagers           pagerNotifier                 // tells the pagers when a document gets its first watcher or loses its last
	custom           customWatches                 // one of those pagers: it has the sessions with the broker
}

// poller long-polls the feed of one company that has watched documents.
type poller struct {
	feed             *changeFeed
	id               message.CompanyID // with liveFeedFlag for the feed of live documents
	ctx              context.Context
	cancel           context.CancelFunc
	tasks            sync.WaitGroup // the goroutine of run, and those of the requests in flight
	term             atomic.Uint64  // for a live feed, the term of the leader that last reported changes
	unreachableTimer *time.Timer    // fires when no owner has replied for feed.UnreachableTimeout
	readsInFlight    int            // guarded by changeFeed.mu, like the fields below
	checking         bool           // a revalidation is in flight
	seekKeys         [][]byte       // keys of mirrored documents that the leader should fetch; mirrorPager adds them
	lastReply        time.Time      // when an owner last answered a poll
}

func newChangeFeed(st *kv.Store, pager DocumentPager) *changeFeed {
	cf := &changeFeed{
		store:      st,
		watchers:   map[*watch.Watcher]bool{},
		namespaces: map[string]string{},
		pollers:    map[message.CompanyID]*poller{},
	}
	cf.source = feed.Source{Client: st.Client}
	cf.custom = customWatches{feed: cf, sessions: map[string]*customSession{}}
	cf.pagers = pagerNotifier{
		pagers:   []DocumentPager{mirrorPager{cf}, &cf.custom},
		watchers: map[string]int{},
	}
	if pager != nil {
		cf.pagers.pagers = append(cf.pagers.pagers, pager)
	}
	return cf
}

// subscribe adds a watcher of the documents in seen. namespaces has the fingerprints of their namespaces, by name.
func (cf *changeFeed) subscribe(w *DocumentWatch, seen []watch.Seen, namespaces map[string]string) {
	cf.mu.Lock()
	defer cf.mu.Unlock()
	if len(cf.watchers) == 0 { // unsubscribe leaves the fingerprints behind, and no watch is bound to them any more
		clear(cf.namespaces)
	}
	for name, fingerprint := range namespaces {
		was, known := cf.namespaces[name]
		if !known {
			cf.namespaces[name] = fingerprint
		}
		if was != fingerprint { // this watcher or the existing ones may have an outdated fingerprint
			cf.checkedDirectory = nil // makes rebindNamespaces compare them again
		}
	}

	cf.watchers[&w.watcher] = true
	cf.board.Limit = cf.store.Thresholds().WatchBytes // the memory for cached copies
	cf.board.Join(&w.watcher, seen)
	cf.startPollers()
	for _, s := range w.seen {
		cf.pagers.addWatcher(s)
	}
	cf.dispatch()
}

// recordAck tells the Board the version with which an edit of a live document was acknowledged. The feed alone is not enough,
// because the leader may die before its feed reports that version.
func (cf *changeFeed) recordAck(x *location, rev uint64) {
	cf.mu.Lock()
	defer cf.mu.Unlock()
	if len(cf.watchers) > 0 {
		cf.board.Acked(x.feedID(), string(x.key), rev)
		cf.dispatch()
	}
}

// unsubscribe removes a watcher, and waits for the goroutines of the pollers and sessions that have been stopped.
func (cf *changeFeed) unsubscribe(w *DocumentWatch) {
	cf.mu.Lock()
	delete(cf.watchers, &w.watcher)
	cf.board.Leave(&w.watcher)
	for _, s := range w.seen {
		cf.pagers.removeWatcher(s.Name)
	}
	w.seen = nil
	cf.stopIdlePollers()
	stopping := cf.stopping
	cf.stopping = nil
	cf.mu.Unlock()

	for _, ended := range stopping {
		<-ended.Done()
	}
}

// startPollers starts a poller for each company that has watched documents and no poller. cf.mu must be held.
func (cf *changeFeed) startPollers() {
	for _, id := range cf.board.Companies() {
		if cf.pollers[id] != nil {
			continue
		}
		p := &poller{feed: cf, id: id, lastReply: time.Now()}
		p.ctx, p.cancel = context.WithCancel(context.Background())
		p.unreachableTimer = time.AfterFunc(feed.UnreachableTimeout+p.feed.store.Slack(), p.reportUnreachable)
		cf.pollers[id] = p
		p.tasks.Go(p.run)
	}
}

// stopIdlePollers cancels the pollers of companies that have no watchers. The next call of unsubscribe waits for their
// goroutines. cf.mu must be held.
func (cf *changeFeed) stopIdlePollers() {
	for id, p := range cf.pollers {
		if cf.board.Watched(id) > 0 {
			continue
		}
		p.cancel()
		p.unreachableTimer.Stop()
		delete(cf.pollers, id)
		cf.board.SetUnreachable(id, false, 0) // clears the mark, if the company had it
		cf.board.End(id)                      // from now on, its cached copies may be stale

		ended, end := context.WithCancel(context.Background())
		go func() {
			p.tasks.Wait()
			end()
		}()
		cf.awaitLater(ended)
	}
}

// awaitLater makes the next call of unsubscribe wait for ended. cf.mu must be held.
func (cf *changeFeed) awaitLater(ended context.Context) {
	// Pollers also stop during a watch, when documents move. Remove those that have ended, so that the list does not keep growing.
	cf.stopping = slices.DeleteFunc(cf.stopping, func(c context.Context) bool { return c.Err() != nil })
	cf.stopping = append(cf.stopping, ended)
}

// dispatch starts the reads and revalidations that the Board asks for, and wakes the watchers that have events. cf.mu must be
// held.
func (cf *changeFeed) dispatch() {
	cf.startRequests()
	wake(cf.woken())
}

// startRequests starts the reads and revalidations that the Board asks for. cf.mu must be held.
func (cf *changeFeed) startRequests() {
	for id, p := range cf.pollers {
		if keys := p.seekKeys; len(keys) > 0 {
			p.seekKeys = nil
			p.tasks.Go(func() { p.seek(keys) })
		}
		for p.readsInFlight < maxReadsInFlight {
			batch := cf.board.Reads(id, maxReadBatch)
			if len(batch) == 0 {
				break
			}
			p.readsInFlight++
			p.tasks.Go(func() { p.read(batch) })
		}
		if !p.checking {
			checks := cf.board.Checks(id, maxCheckBatch)
			if len(checks) > 0 {
				p.checking = true
				p.tasks.Go(func() { p.revalidate(checks) })
			}
		}
	}
}

// wake tells watchers that they have events. It sets pending, without which DocumentWatch.Next would not ask the Board.
func wake(all []*DocumentWatch) {
	for _, w := range all {
		w.pending.Store(true)
		w.Wake() // signals the channel DocumentWatch.News
	}
}

// woken returns the watchers that have got events since the last call. cf.mu must be held.
func (cf *changeFeed) woken() []*DocumentWatch {
	watchers := cf.board.Woken()
	all := make([]*DocumentWatch, len(watchers))
	for i, w := range watchers {
		all[i] = w.Wake.(*DocumentWatch) // this Wake is not the method, but a back pointer that OpenDocuments has set
	}
	return all
}

// updateBoard calls do with the Board under the lock, unless the poller has been stopped.
func (p *poller) updateBoard(do func(b *watch.Board)) {
	cf := p.feed
	cf.mu.Lock()
	if cf.pollers[p.id] == p {
		do(&cf.board)
		cf.startRequests()
	}
	woken := cf.woken()
	cf.mu.Unlock()
	wake(woken) // after unlocking, because each woken watcher takes the lock at once
}

// reportUnreachable notifies watchers that no owner replies.
func (p *poller) reportUnreachable() {
	p.updateBoard(func(b *watch.Board) { b.SetUnreachable(p.id, true, p.lastReply.UnixMilli()) })
}

// run polls for changes until the poller is stopped.
func (p *poller) run() {
	q := feed.Request{Company: companyOf(p.id)}
	if p.live() {
		q.Kind = message.LiveFeed
	}

	// handle passes a reply, which lists the changed keys and the next cursor, to the Board.
	handle := func(_ message.NodeID, a *message.Message) error {
		rows, err := message.ParseFeedRows(a.Data)
		if err != nil {
			return err
		}
		p.unreachableTimer.Reset(feed.UnreachableTimeout + p.feed.store.Slack())
		p.updateBoard(func(b *watch.Board) {
			p.lastReply = time.Now()
			b.SetUnreachable(p.id, false, 0)
			if q.Cursor == 0 || a.FeedReply().Gap { // the first reply, or changes were missed
				b.Begin(p.id, a.FeedReply().Cursor) // every cached copy must be revalidated
				b.Renewed(p.id, rows)               // in a live feed, these rows say which versions a former leader has lost
			} else {
				b.Heard(p.id, rows, a.FeedReply().Cursor)
			}
			p.term.Store(a.Term) // for matchesFeed
		})
		q.Cursor = a.FeedReply().Cursor
		return nil
	}
	p.feed.source.Follow(p.ctx, feed.Stream{
		Next:   func() feed.Request { return q },
		Handle: handle,
		Polled: p.feed.rebindNamespaces,
	})
}

// liveFeedFlag is set in a company ID to name the feed of that company's live documents. Only the leader serves that feed, with
// separate cursors, so package watch treats it as another company.
const liveFeedFlag message.CompanyID = 1 << 31

// companyOf returns the company of a feed's ID.
func companyOf(id message.CompanyID) message.CompanyID { return id &^ liveFeedFlag }

func (p *poller) live() bool { return p.id != companyOf(p.id) }

// matchesFeed reports whether a read came from the same source as the feed. A new leader may have lost live edits that its
// predecessor reported. Only the feed announces that loss, so reads from the new leader must wait for it.
func (p *poller) matchesFeed(a *message.Message) bool {
	live := a.GetReply().Live // a RefreshReply has the same flag
	if live != p.live() {
		return false
	}
	return !live || a.Term == p.term.Load()
}

// errStaleFeed means that the leader and this client disagree about the namespace's pager, or that the leader has changed. Both
// are temporary.
var errStaleFeed = message.Errorf(message.Stale, "the namespace's pager or the company's leader has changed")

// feedID identifies the feed that reports the document's changes.
func (x *location) feedID() message.CompanyID {
	if isLiveNamespace(x.Schema) {
		return x.company | liveFeedFlag
	}
	return x.company
}

func isLiveNamespace(s *kv.Schema) bool { return s.Pager != nil && s.Pager.Kind == message.PagerLive }

// namespaceFingerprint returns a value that changes when a namespace is recreated, its changes move to the other feed, or it gains or
// loses a custom pager.
func namespaceFingerprint(s *kv.Schema) string {
	if isLiveNamespace(s) || s.Pager.IsCustom() {
		return s.ID + s.Pager.Kind
	}
	return s.ID
}

// read fetches documents and passes them to the Board. The slices all, got and index are parallel.
func (p *poller) read(all []*watch.Copy) {
	got := make([]*watch.State, len(all)) // nil for a document that was not read
	index := make([]uint64, len(all))     // the log index at which each was read
	var individually []*watch.Copy        // those that need a request of their own
	var err error
	needed := p.neededIndex(all)
	if len(all) == 1 {
		got[0], index[0], err = p.readOne(all[0])
	} else {
		individually, err = p.readBatch(all, got, index)
	}

	// Back off after a failure or an outdated reply (see neededIndex). A document that has moved is read from its new company at
	// once.
	var moved movedError
	hasMoved := errors.As(err, &moved)
	if !hasMoved && (err != nil || slices.Max(index) < needed) {
		wait.Sleep(p.ctx, feed.MinBackoff)
	}

	p.updateBoard(func(b *watch.Board) {
		p.readsInFlight--
		for i, c := range all {
			// The first matching case applies. A move is reported only if all has a single document.
			switch {
			case c.Company != p.id: // the Board has moved the document to another feed meanwhile, whose poller reads it
			case moved.to != 0: // only readOne reports a move
				b.Moved(c, moved.to|(p.id&liveFeedFlag)) // the same kind of feed in the new company
				p.feed.startPollers()
				p.feed.stopIdlePollers()
			case got[i] != nil:
				b.Got(c, index[i], got[i])
			case slices.Contains(individually, c):
				p.readsInFlight++
				p.tasks.Go(func() { p.read([]*watch.Copy{c}) })
			default:
				b.Failed(c) // schedules the read again
			}
		}
	})
}

// neededIndex returns the log index that a read must reflect to bring all these copies up to date. A reply from an earlier index
// is outdated, and the Board asks again. A company keeps giving such replies while it moves a slot or is being restored, so the
// caller pauses after one, or it would spin.
func (p *poller) neededIndex(all []*watch.Copy) (index uint64) {
	p.feed.mu.Lock()
	defer p.feed.mu.Unlock()
	for _, c := range all {
		index = max(index, c.NeededIndex())
	}
	return index
}

// movedError says that another company has answered a read, because the document's slot has moved there.
type movedError struct{ to message.CompanyID }

func (e movedError) Error() string { return "the document has moved to company " + e.to.String() }

// readContext returns the context for one read. Its timeout counts from the last progress, because a large document would otherwise
// be requested again and again over a slow link, and never arrive.
func (p *poller) readContext() (context.Context, context.CancelFunc) {
	return wait.WithIdleTimeout(p.ctx, readTimeout+p.feed.store.Slack())
}

// readOne reads one document, and returns its state and the log index at which it was read.
func (p *poller) readOne(c *watch.Copy) (s *watch.State, index uint64, err error) {
	st := p.feed.store
	ctx, cancel := p.readContext()
	defer cancel()
	m := message.New(message.GET)
	m.Data = []byte(c.Key)
	a, err := st.DoKey(ctx, companyOf(p.id), m.Data, m) // follows the key if it has moved

	if err == nil {
		err = a.Err()
	}
	switch {
	case err != nil:
		return nil, 0, err
	case a.Company != companyOf(p.id):
		// Discard the reply. To miss no change, the document must be read after the feed of its new company has begun.
		return nil, 0, movedError{a.Company}
	case !p.matchesFeed(a):
		return nil, 0, errStaleFeed
	case a.GetReply().Version == 0: // the document does not exist; Newest is at least any version that it has had
		return watch.Missing(a.Index, a.GetReply().Newest), a.Index, nil
	}
	s, err = watch.Read(a.GetReply().Version, a.Data)
	return s, a.Index, err
}

// readBatch reads as many documents as fit into one reply. The others stay nil in got, and are requested again. It returns the
// documents that have moved or that a transaction is about to change: reading those may block, so each needs its own request.
func (p *poller) readBatch(
	all []*watch.Copy, got []*watch.State, index []uint64,
) (individually []*watch.Copy, err error) {
	// REFRESH returns the keys whose versions differ from those given, so ask with a version that no key has.
	items := make([]message.Item, len(all))
	for i, c := range all {
		items[i] = message.Item{Kind: message.CheckKey, Key: []byte(c.Key), Value: message.AnyOther}
	}
	a, rows, err := p.refresh(items, message.MaxData)
	if err != nil {
		return nil, err
	}

	for _, r := range rows {
		i := r.Item // the row's index in the request
		index[i] = a.Index
		switch {
		case r.Alone: // it has moved, or a transaction is about to change it
			individually = append(individually, all[i])
		case r.Version == 0: // it does not exist
			got[i] = watch.Missing(a.Index, a.RefreshReply().Newest)
		default:
			got[i], err = watch.Read(r.Version, r.Value)
		}
		if err != nil {
			return individually, err
		}
	}
	return individually, nil
}

// refresh asks which keys no longer have the versions in items. The reply includes up to size bytes of their values.
func (p *poller) refresh(items []message.Item, size uint64) (a *message.Message, rows []message.RefreshRow, err error) {
	ctx, cancel := p.readContext()
	defer cancel()
	m := message.New(message.REFRESH)
	m.Size = size
	for i := range items {
		m.Data = p.feed.store.AppendRouted(m.Data, companyOf(p.id), &items[i])
		if len(m.Data) > message.MaxData-2*message.MaxKey { // another item might not fit, so the rest goes into a later request
			break
		}
	}

	a, err = p.feed.store.Do(ctx, companyOf(p.id), m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return nil, nil, err
	}
	if !p.matchesFeed(a) {
		return nil, nil, errStaleFeed
	}
	rows, err = message.ParseRefreshRows(a.Data, min(a.RefreshReply().Examined, uint64(len(items))))
	return a, rows, err
}

// revalidate checks which cached documents have changed, without reading them.
func (p *poller) revalidate(all []watch.Check) {
	items := make([]message.Item, len(all))
	copies := make([]*watch.Copy, len(all))
	for i, k := range all {
		items[i] = message.Item{Kind: message.CheckKey, Key: []byte(k.Copy.Key), Value: k.Rev}
		copies[i] = k.Copy
	}

	needed := p.neededIndex(copies)
	a, rows, err := p.refresh(items, 0) // only versions, no values
	if err != nil || a.Index < needed {
		wait.Sleep(p.ctx, feed.MinBackoff)
	}

	p.updateBoard(func(b *watch.Board) {
		p.checking = false
		for i, k := range all {
			stillOurs := k.Copy.Company == p.id                             // otherwise the document has moved to another feed
			examined := err == nil && uint64(i) < a.RefreshReply().Examined // the reply may cover only the first items
			if !examined {
				if stillOurs {
					b.Unchecked(k) // schedules the check again
				}
				continue
			}

			// rows lists the changed documents in the order of the request.
			changed := len(rows) > 0 && rows[0].Item == uint64(i)
			if changed {
				rows = rows[1:]
			}
			if stillOurs {
				b.Checked(k, a.Index, !changed)
			}
		}
	})
}

// rebindNamespaces moves watches to their documents' new keys and feeds after a namespace has changed its fingerprint.
func (cf *changeFeed) rebindNamespaces() {
	d := cf.store.Directory()
	cf.mu.Lock()
	defer cf.mu.Unlock()
	if d == cf.checkedDirectory {
		return
	}
	cf.checkedDirectory = d

	var changed []string
	for name, fingerprint := range cf.namespaces {
		schema, err := cf.store.FindNamespace(d, name)
		switch {
		case err == nil && namespaceFingerprint(schema) != fingerprint:
			changed = append(changed, name)
			cf.namespaces[name] = namespaceFingerprint(schema)
		// A removed namespace gives its watches no new location. But if it had a custom pager, the broker's session must end.
		case err != nil && cf.custom.sessions[name] != nil:
			changed = append(changed, name)
			cf.namespaces[name] = "" // a restore may bring the same fingerprint back
		}
	}
	if len(changed) == 0 {
		return
	}

	// Give the Board the new location of each watched name, and register the documents with their new pagers.
	for w := range cf.watchers {
		cf.board.Rename(w, func(name string) (message.CompanyID, string) { return cf.feedAndKey(d, name) })
	}
	for _, name := range changed {
		cf.custom.rebind(name)
	}
	cf.startPollers()
	cf.stopIdlePollers()
	cf.dispatch()
}

// feedAndKey returns the feed and the stored key of a document according to d, or zero values if it cannot be located.
func (cf *changeFeed) feedAndKey(d *message.Directory, name string) (message.CompanyID, string) {
	ns, id, _ := strings.Cut(name, "/")
	s, err := cf.store.FindNamespace(d, ns)
	if err != nil {
		return 0, ""
	}
	x, err := locate(s, name, id)
	if err != nil {
		return 0, ""
	}
	return x.feedID(), string(x.key)
}
