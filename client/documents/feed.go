package documents

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/watch"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	pollWait           = time.Second            // that an owner keeps a question open
	pollGrace          = time.Second            // that its answer may take longer: a majority has to confirm that there is no news
	pingInterval       = 200 * time.Millisecond // after which it is asked for a sign of life
	silenceTimeout     = 700 * time.Millisecond // without one, after which the next owner is asked
	unreachableTimeout = 3 * time.Second        // without an answer of any, after which watchers are told: an election takes less
	minBackoff         = 50 * time.Millisecond  // before an owner is asked again, growing up to feedWait
	maxReadsInFlight   = 4                      // questions for documents of a company that are open at once
	maxReadBatch       = 512                    // documents that one of them asks for
	maxCheckBatch      = message.MaxItems       // documents that are checked at once
)

// changeFeed follows the documents that are watched through a Heap. Package watch decides; here is what waits.
//
//	followed, one for each company ─▶ FEED to one owner after another ─▶ Board ─▶ DocumentWatch.Next
//	   └─ reads and checks ─▶ GET, REFRESH to the leader ─────────────────┘
//
// While nobody watches there are no goroutines and no questions.
type changeFeed struct {
	store *kv.Store
	cfg   Config

	mu               sync.Mutex // guards what follows
	board            watch.Board
	watchers         map[*watch.Watcher]bool
	pollers          map[message.CompanyID]*poller
	stopping         []*poller
	checkedDirectory *message.Directory // that was compared with spaces last
	namespaces       map[string]string  // which namespaces documents are watched in, or were, by name: see shelf.watched
	pagers           pagerNotifier
}

// poller is a company with documents that are watched.
type poller struct {
	feed             *changeFeed
	id               message.CompanyID
	ctx              context.Context
	cancel           context.CancelFunc
	tasks            sync.WaitGroup
	term             atomic.Uint64 // of the leader that has told changes last, for what is live
	unreachableTimer *time.Timer   // runs out when no owner has answered for long
	readsInFlight    int           // guarded by watching.mu, as what follows
	checking         bool
	seekKeys         [][]byte  // keys of documents that the leader is to look for
	lastReply        time.Time // the last answer
}

func newChangeFeed(st *kv.Store, cfg Config) *changeFeed {
	cf := &changeFeed{store: st, cfg: cfg, watchers: map[*watch.Watcher]bool{}, namespaces: map[string]string{}, pollers: map[message.CompanyID]*poller{}}
	cf.pagers = pagerNotifier{[]DocumentPager{mirrorPager{cf}}, map[string]int{}}
	if cfg.Pager != nil {
		cf.pagers.pagers = append(cf.pagers.pagers, cfg.Pager)
	}
	return cf
}

func (cf *changeFeed) subscribe(w *DocumentWatch, seen []watch.Seen, namespaces map[string]string) {
	cf.mu.Lock()
	defer cf.mu.Unlock()
	if len(cf.watchers) == 0 {
		clear(cf.namespaces)
	}
	for name, id := range namespaces {
		if was, ok := cf.namespaces[name]; !ok || was == id {
			cf.namespaces[name] = id
		} else { // all who watch it have to turn to the new one
			cf.checkedDirectory = nil
		}
	}
	cf.watchers[&w.watcher] = true
	cf.board.Join(&w.watcher, seen)
	cf.startPollers()
	for _, s := range w.seen {
		cf.pagers.addWatcher(s)
	}
	cf.dispatch()
}

// recordAck notes which version an edit of a live document has made: its leader may die before that is told.
func (cf *changeFeed) recordAck(x *location, rev uint64) {
	cf.mu.Lock()
	defer cf.mu.Unlock()
	if len(cf.watchers) > 0 {
		cf.board.Acked(x.feedID(), string(x.key), rev)
		cf.dispatch()
	}
}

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
	for _, p := range stopping {
		p.tasks.Wait()
	}
}

// startPollers asks for the changes of all companies with documents that are watched. a.mu is held.
func (cf *changeFeed) startPollers() {
	for _, id := range cf.board.Companies() {
		if cf.pollers[id] != nil {
			continue
		}
		p := &poller{feed: cf, id: id, lastReply: time.Now()}
		p.ctx, p.cancel = context.WithCancel(context.Background())
		p.unreachableTimer = time.AfterFunc(unreachableTimeout, p.reportUnreachable)
		cf.pollers[id] = p
		p.tasks.Go(p.run)
	}
}

// stopIdlePollers ends what follows companies that nobody watches any more. a.mu is held. Whoever leaves next waits for the tasks.
func (cf *changeFeed) stopIdlePollers() {
	for id, p := range cf.pollers {
		if cf.board.Watched(id) > 0 {
			continue
		}
		p.cancel()
		p.unreachableTimer.Stop()
		delete(cf.pollers, id)
		cf.board.Silent(id, false, 0)
		cf.board.End(id)
		cf.stopping = append(cf.stopping, p)
	}
}

// dispatch has asked what the Board wants to know, and wakes those for whom there is something. a.mu is held.
func (cf *changeFeed) dispatch() {
	for id, p := range cf.pollers {
		if keys := p.seekKeys; len(keys) > 0 {
			p.seekKeys = nil
			p.tasks.Go(func() { p.seek(keys) })
		}
		for p.readsInFlight < maxReadsInFlight {
			all := cf.board.Reads(id, maxReadBatch)
			if len(all) == 0 {
				break
			}
			p.readsInFlight++
			p.tasks.Go(func() { p.read(all) })
		}
		if !p.checking {
			if all := cf.board.Checks(id, maxCheckBatch); len(all) > 0 {
				p.checking = true
				p.tasks.Go(func() { p.revalidate(all) })
			}
		}
	}
	for _, w := range cf.board.Woken() {
		wait.Signal(w.Wake.(chan struct{}))
	}
}

// updateBoard has f change the Board, unless the company is not followed any more.
func (p *poller) updateBoard(do func(b *watch.Board)) {
	cf := p.feed
	cf.mu.Lock()
	defer cf.mu.Unlock()
	if cf.pollers[p.id] == p {
		do(&cf.board)
		cf.dispatch()
	}
}

// reportUnreachable tells watchers that no owner answers.
func (p *poller) reportUnreachable() {
	p.updateBoard(func(b *watch.Board) { b.Silent(p.id, true, p.lastReply.UnixMilli()) })
}

// run asks one owner after another for changes, until nobody watches.
func (p *poller) run() {
	st, cursor := p.feed.store, uint64(0)
	for failed := 0; p.ctx.Err() == nil; {
		to, ok := p.feed.pickOwner(p.id, failed)
		if !ok {
			st.Refresh(p.ctx)
			wait.Sleep(p.ctx, pollWait)
			continue
		}
		delay := pollWait
		if failed > 0 { // to know soon whether this one is any better
			delay = 0
		}
		a, err := p.poll(to, cursor, delay)
		if err == nil {
			err = a.Err()
		}
		var rows []message.FeedRow
		if err == nil {
			rows, err = message.ParseFeedRows(a.Data)
		}
		if message.CodeOf(err) == message.NotLeader && a.Final != message.NoNode {
			p.feed.cfg.Leaders.Learn(companyOf(p.id), a.Final, a.Term)
			failed = 0
			wait.Sleep(p.ctx, minBackoff/5) // two may name each other for a moment
			continue
		}
		if err != nil {
			if message.CodeOf(err) == message.Stale || failed%4 == 3 {
				st.Refresh(p.ctx)
			}
			failed++
			if n := len(p.feed.ownersOf(p.id)); failed >= n { // all were asked
				wait.Sleep(p.ctx, min(minBackoff<<min(failed/max(n, 1), 4), pollWait))
			}
			continue
		}
		failed = 0
		p.unreachableTimer.Reset(unreachableTimeout)
		p.updateBoard(func(b *watch.Board) {
			p.lastReply = time.Now()
			if b.Silent(p.id, false, 0); cursor == 0 || a.Length == 1 {
				b.Begin(p.id, a.Value)
				b.Renewed(p.id, rows)
			} else {
				b.Heard(p.id, rows, a.Value)
			}
			p.term.Store(a.Term)
		})
		cursor = a.Value
		if a.Epoch > st.Directory().Epoch {
			st.SetDirectory(rpc.FetchDirectory(p.ctx, st, to))
		}
		p.feed.rebindNamespaces()
	}
}

// poll has an owner tell changes. One that gives no sign of life is given up long before the answer is due.
func (p *poller) poll(to message.NodeID, cursor uint64, wait time.Duration) (*message.Message, error) {
	transport := p.feed.cfg.Transport
	m := message.New(message.FEED)
	if m.Company = companyOf(p.id); p.live() {
		m.Length = 1
	}
	m.Value, m.Size, m.Target, m.Final = cursor, uint64(wait.Milliseconds()), to, to
	type outcome struct {
		m   *message.Message
		err error
	}
	done := make(chan outcome, 1)
	begin := time.Now()
	defer transport.SendAsync(to, m, func(a *message.Message, err error) { done <- outcome{a, err} })()
	ping := time.NewTicker(pingInterval)
	defer ping.Stop()
	for {
		select {
		case o := <-done:
			return o.m, o.err
		case <-ping.C:
			heard := transport.LastHeard(to)
			if heard.Before(begin) {
				heard = begin
			}
			switch quiet := time.Since(heard); {
			case quiet > silenceTimeout+transport.NodeTimeout(to), time.Since(begin) > pollWait+pollGrace+transport.NodeTimeout(to):
				return nil, rpc.ErrSilent
			case quiet > pingInterval:
				alive := message.New(message.TEST)
				alive.Target, alive.Final = to, to
				defer transport.SendAsync(to, alive, func(*message.Message, error) {})()
			}
		case <-p.ctx.Done():
			return nil, p.ctx.Err()
		}
	}
}

// liveFeedFlag is added to a company for what is live in it: only its leader tells that, with cursors of its own. For package watch it is
// another company.
const liveFeedFlag message.CompanyID = 1 << 31

func companyOf(id message.CompanyID) message.CompanyID { return id &^ liveFeedFlag }

func (p *poller) live() bool { return p.id != companyOf(p.id) }

// isLiveReply says whether the index of an answer to GET is one of what is live.
func isLiveReply(a *message.Message) bool { return a.Token == 1 }

// matchesFeed says whether what was read is of the same leader as the changes. Another one may have lost what the last one had told: the changes say
// that, and have to be heard before.
func (p *poller) matchesFeed(a *message.Message) bool {
	return isLiveReply(a) == p.live() && (!p.live() || a.Term == p.term.Load())
}

// errStaleFeed is that the leader knows of another pager than this client, or the other way round, or is another one. One of them will soon hear
// of it.
var errStaleFeed = message.Errorf(message.Stale, "the namespace has another pager, or the company another leader")

// feedID is where changes of the document are told.
func (x *location) feedID() message.CompanyID {
	if isLiveNamespace(x.Schema) {
		return x.company | liveFeedFlag
	}
	return x.company
}

func isLiveNamespace(s *kv.Schema) bool { return s.Pager != nil && s.Pager.Kind == message.PagerLive }

// watched changes when the namespace is another one, or its changes are told elsewhere.
func incarnation(s *kv.Schema) string {
	if isLiveNamespace(s) {
		return s.ID + message.PagerLive
	}
	return s.ID
}

// ownersOf are the nodes that have a company.
func (cf *changeFeed) ownersOf(id message.CompanyID) (all []message.NodeID) {
	if c := cf.store.Directory().Company(companyOf(id)); c != nil {
		for _, o := range c.Owners {
			if !o.Joining {
				all = append(all, o.Node)
			}
		}
	}
	return all
}

// pickOwner is the owner to ask after so many have failed: this very process first, if it is one, then the leader.
func (cf *changeFeed) pickOwner(id message.CompanyID, failed int) (message.NodeID, bool) {
	all := cf.ownersOf(id)
	if len(all) == 0 {
		return 0, false
	}
	first := func(n message.NodeID) {
		if i := slices.Index(all, n); i > 0 {
			copy(all[1:i+1], all[:i])
			all[0] = n
		}
	}
	if l, ok := cf.cfg.Leaders.Get(companyOf(id)); ok {
		first(l.Node)
	}
	if cf.cfg.HomeFirst && companyOf(id) == id {
		first(cf.cfg.Home)
	}
	return all[failed%len(all)], true
}

// read asks what documents are.
func (p *poller) read(all []*watch.Copy) {
	got, index := make([]*watch.State, len(all)), make([]uint64, len(all))
	var individually []*watch.Copy
	var err error
	if len(all) == 1 {
		got[0], index[0], err = p.readOne(all[0])
	} else {
		individually, err = p.readBatch(all, got, index)
	}
	if err != nil {
		wait.Sleep(p.ctx, minBackoff)
	}
	p.updateBoard(func(b *watch.Board) {
		p.readsInFlight--
		for i, c := range all {
			switch {
			case c.Company != p.id: // its changes are told elsewhere now
			case got[i] != nil:
				b.Got(c, index[i], got[i])
			case slices.Contains(individually, c):
				p.readsInFlight++
				p.tasks.Go(func() { p.read([]*watch.Copy{c}) })
			default:
				b.Failed(c)
			}
		}
	})
}

func (p *poller) readOne(c *watch.Copy) (s *watch.State, index uint64, err error) {
	st := p.feed.store
	ctx, cancel := context.WithTimeout(p.ctx, pollWait+unreachableTimeout)
	defer cancel()
	m := message.New(message.GET)
	m.Data = []byte(c.Key)
	a, err := st.Do(ctx, companyOf(p.id), m)
	if err == nil {
		err = a.Err()
	}
	switch {
	case err != nil:
		return nil, 0, err
	case !p.matchesFeed(a):
		return nil, 0, errStaleFeed
	case a.Length == 0:
		return watch.Missing(a.Index, a.Value), a.Index, nil
	}
	s, err = watch.Read(a.Length, a.Data)
	return s, a.Index, err
}

// readBatch reads as many documents as fit into an answer. Those that do not fit are nil, and asked for again. Those
// that a transaction is about to change have to be asked for alone: that may take a while.
func (p *poller) readBatch(all []*watch.Copy, got []*watch.State, index []uint64) (individually []*watch.Copy, err error) {
	items := make([]message.Item, len(all))
	for i, c := range all {
		items[i] = message.Item{Kind: message.CheckKey, Key: []byte(c.Key), Value: message.AnyOther}
	}
	a, rows, err := p.refresh(items, message.MaxData)
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		i := r.Item
		switch index[i] = a.Index; {
		case r.Alone:
			individually = append(individually, all[i])
		case r.Version == 0:
			got[i] = watch.Missing(a.Index, a.Length)
		default:
			got[i], err = watch.Read(r.Version, r.Value)
		}
		if err != nil {
			return individually, err
		}
	}
	return individually, nil
}

// refresh asks which keys have other versions than items say.
func (p *poller) refresh(items []message.Item, size uint64) (a *message.Message, rows []message.RefreshRow, err error) {
	ctx, cancel := context.WithTimeout(p.ctx, pollWait+unreachableTimeout)
	defer cancel()
	m := message.New(message.REFRESH)
	m.Size = size
	for i := range items {
		if m.Data = message.AppendItem(m.Data, &items[i]); len(m.Data) > message.MaxData-2*message.MaxKey { // the others are asked for later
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
	rows, err = message.ParseRefreshRows(a.Data, min(a.Value, uint64(len(items))))
	return a, rows, err
}

// revalidate asks which documents have changed, without reading them.
func (p *poller) revalidate(all []watch.Check) {
	items := make([]message.Item, len(all))
	for i, k := range all {
		items[i] = message.Item{Kind: message.CheckKey, Key: []byte(k.Copy.Key), Value: k.Rev}
	}
	a, rows, err := p.refresh(items, 0)
	if err != nil {
		wait.Sleep(p.ctx, minBackoff)
	}
	p.updateBoard(func(b *watch.Board) {
		p.checking = false
		for i, k := range all {
			if err != nil || uint64(i) >= a.Value {
				if k.Copy.Company == p.id {
					b.Unchecked(k)
				}
				continue
			}
			changed := len(rows) > 0 && rows[0].Item == uint64(i)
			if changed {
				rows = rows[1:]
			}
			if k.Copy.Company == p.id {
				b.Checked(k, a.Index, !changed)
			}
		}
	})
}

// rebindNamespaces has documents watched where they are now, if a namespace was removed and made anew.
func (cf *changeFeed) rebindNamespaces() {
	d := cf.store.Directory()
	cf.mu.Lock()
	defer cf.mu.Unlock()
	if d == cf.checkedDirectory {
		return
	}
	cf.checkedDirectory = d
	recreated := false
	for name, id := range cf.namespaces {
		if now, err := cf.store.FindNamespace(d, name); err == nil && incarnation(now) != id {
			recreated, cf.namespaces[name] = true, incarnation(now)
		}
	}
	if !recreated {
		return
	}
	for w := range cf.watchers {
		cf.board.Rename(w, func(name string) (message.CompanyID, string) {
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
		})
	}
	cf.startPollers()
	cf.stopIdlePollers()
	cf.dispatch()
}
