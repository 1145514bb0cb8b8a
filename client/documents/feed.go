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
	feedWait   = time.Second            // that an owner keeps a question open
	feedGrace  = time.Second            // that its answer may take longer: a majority has to confirm that there is no news
	feedLook   = 200 * time.Millisecond // after which it is asked for a sign of life
	feedSilent = 700 * time.Millisecond // without one, after which the next owner is asked
	feedLost   = 3 * time.Second        // without an answer of any, after which watchers are told: an election takes less
	feedRepeat = 50 * time.Millisecond  // before an owner is asked again, growing up to feedWait
	feedReads  = 4                      // questions for documents of a company that are open at once
	feedMost   = 512                    // documents that one of them asks for
	feedChecks = message.MaxItems       // documents that are checked at once
)

// watching follows the documents that are watched through a Heap. Package watch decides; here is what waits.
//
//	followed, one for each company ─▶ FEED to one owner after another ─▶ Board ─▶ DocumentWatch.Next
//	   └─ reads and checks ─▶ GET, REFRESH to the leader ─────────────────┘
//
// While nobody watches there are no goroutines and no questions.
type watching struct {
	store *kv.Store
	cfg   Config

	mu       sync.Mutex // guards what follows
	board    watch.Board
	watchers map[*watch.Watcher]bool
	followed map[message.CompanyID]*followed
	ending   []*followed
	looked   *message.Directory // that was compared with spaces last
	spaces   map[string]string  // which namespaces documents are watched in, or were, by name: see shelf.watched
	pagers   hearing
}

// followed is a company with documents that are watched.
type followed struct {
	all      *watching
	id       message.CompanyID
	ctx      context.Context
	end      context.CancelFunc
	tasks    sync.WaitGroup
	term     atomic.Uint64 // of the leader that has told changes last, for what is live
	lost     *time.Timer   // runs out when no owner has answered for long
	reading  int           // guarded by watching.mu, as what follows
	checking bool
	sought   [][]byte  // keys of documents that the leader is to look for
	heard    time.Time // the last answer
}

func newWatching(st *kv.Store, cfg Config) *watching {
	a := &watching{store: st, cfg: cfg, watchers: map[*watch.Watcher]bool{}, spaces: map[string]string{}, followed: map[message.CompanyID]*followed{}}
	a.pagers = hearing{[]DocumentPager{seeker{a}}, map[string]int{}}
	if cfg.Pager != nil {
		a.pagers.all = append(a.pagers.all, cfg.Pager)
	}
	return a
}

func (a *watching) join(w *DocumentWatch, seen []watch.Seen, spaces map[string]string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.watchers) == 0 {
		clear(a.spaces)
	}
	for name, id := range spaces {
		if was, ok := a.spaces[name]; !ok || was == id {
			a.spaces[name] = id
		} else { // all who watch it have to turn to the new one
			a.looked = nil
		}
	}
	a.watchers[&w.w] = true
	a.board.Join(&w.w, seen)
	a.followAll()
	for _, s := range w.seen {
		a.pagers.join(s)
	}
	a.move()
}

// acked notes which version an edit of a live document has made: its leader may die before that is told.
func (a *watching) acked(x *aDocument, rev uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.watchers) > 0 {
		a.board.Acked(x.feed(), string(x.key), rev)
		a.move()
	}
}

func (a *watching) leave(w *DocumentWatch) {
	a.mu.Lock()
	delete(a.watchers, &w.w)
	a.board.Leave(&w.w)
	for _, s := range w.seen {
		a.pagers.leave(s.Name)
	}
	w.seen = nil
	a.rest()
	ending := a.ending
	a.ending = nil
	a.mu.Unlock()
	for _, f := range ending {
		f.tasks.Wait()
	}
}

// followAll asks for the changes of all companies with documents that are watched. a.mu is held.
func (a *watching) followAll() {
	for _, id := range a.board.Companies() {
		if a.followed[id] != nil {
			continue
		}
		f := &followed{all: a, id: id, heard: time.Now()}
		f.ctx, f.end = context.WithCancel(context.Background())
		f.lost = time.AfterFunc(feedLost, f.silent)
		a.followed[id] = f
		f.tasks.Go(f.run)
	}
}

// rest ends what follows companies that nobody watches any more. a.mu is held. Whoever leaves next waits for the tasks.
func (a *watching) rest() {
	for id, f := range a.followed {
		if a.board.Watched(id) > 0 {
			continue
		}
		f.end()
		f.lost.Stop()
		delete(a.followed, id)
		a.board.Silent(id, false, 0)
		a.board.End(id)
		a.ending = append(a.ending, f)
	}
}

// move has asked what the Board wants to know, and wakes those for whom there is something. a.mu is held.
func (a *watching) move() {
	for id, f := range a.followed {
		if keys := f.sought; len(keys) > 0 {
			f.sought = nil
			f.tasks.Go(func() { f.seek(keys) })
		}
		for f.reading < feedReads {
			all := a.board.Reads(id, feedMost)
			if len(all) == 0 {
				break
			}
			f.reading++
			f.tasks.Go(func() { f.read(all) })
		}
		if !f.checking {
			if all := a.board.Checks(id, feedChecks); len(all) > 0 {
				f.checking = true
				f.tasks.Go(func() { f.check(all) })
			}
		}
	}
	for _, w := range a.board.Woken() {
		wait.Signal(w.Wake.(chan struct{}))
	}
}

// change has f change the Board, unless the company is not followed any more.
func (f *followed) change(do func(b *watch.Board)) {
	a := f.all
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.followed[f.id] == f {
		do(&a.board)
		a.move()
	}
}

// silent tells watchers that no owner answers.
func (f *followed) silent() {
	f.change(func(b *watch.Board) { b.Silent(f.id, true, f.heard.UnixMilli()) })
}

// run asks one owner after another for changes, until nobody watches.
func (f *followed) run() {
	st, cursor := f.all.store, uint64(0)
	for failed := 0; f.ctx.Err() == nil; {
		to, ok := f.all.ownerFor(f.id, failed)
		if !ok {
			st.Refresh(f.ctx)
			wait.Sleep(f.ctx, feedWait)
			continue
		}
		delay := feedWait
		if failed > 0 { // to know soon whether this one is any better
			delay = 0
		}
		a, err := f.ask(to, cursor, delay)
		if err == nil {
			err = a.Err()
		}
		var rows []message.FeedRow
		if err == nil {
			rows, err = message.ParseFeedRows(a.Data)
		}
		if message.CodeOf(err) == message.NotLeader && a.Final != message.NoNode {
			f.all.cfg.Leaders.Learn(companyOf(f.id), a.Final, a.Term)
			failed = 0
			wait.Sleep(f.ctx, feedRepeat/5) // two may name each other for a moment
			continue
		}
		if err != nil {
			if message.CodeOf(err) == message.Stale || failed%4 == 3 {
				st.Refresh(f.ctx)
			}
			failed++
			if n := len(f.all.ownersOf(f.id)); failed >= n { // all were asked
				wait.Sleep(f.ctx, min(feedRepeat<<min(failed/max(n, 1), 4), feedWait))
			}
			continue
		}
		failed = 0
		f.lost.Reset(feedLost)
		f.change(func(b *watch.Board) {
			f.heard = time.Now()
			if b.Silent(f.id, false, 0); cursor == 0 || a.Length == 1 {
				b.Begin(f.id, a.Value)
				b.Renewed(f.id, rows)
			} else {
				b.Heard(f.id, rows, a.Value)
			}
			f.term.Store(a.Term)
		})
		cursor = a.Value
		if a.Epoch > st.Directory().Epoch {
			st.SetDirectory(rpc.FetchDirectory(f.ctx, st, to))
		}
		f.all.redirect()
	}
}

// ask has an owner tell changes. One that gives no sign of life is given up long before the answer is due.
func (f *followed) ask(to message.NodeID, cursor uint64, wait time.Duration) (*message.Message, error) {
	transport := f.all.cfg.Transport
	m := message.New(message.FEED)
	if m.Company = companyOf(f.id); f.live() {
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
	look := time.NewTicker(feedLook)
	defer look.Stop()
	for {
		select {
		case o := <-done:
			return o.m, o.err
		case <-look.C:
			heard := transport.LastHeard(to)
			if heard.Before(begin) {
				heard = begin
			}
			switch quiet := time.Since(heard); {
			case quiet > feedSilent+transport.NodeTimeout(to), time.Since(begin) > feedWait+feedGrace+transport.NodeTimeout(to):
				return nil, rpc.ErrSilent
			case quiet > feedLook:
				alive := message.New(message.TEST)
				alive.Target, alive.Final = to, to
				defer transport.SendAsync(to, alive, func(*message.Message, error) {})()
			}
		case <-f.ctx.Done():
			return nil, f.ctx.Err()
		}
	}
}

// feedOfLive is added to a company for what is live in it: only its leader tells that, with cursors of its own. For package watch it is
// another company.
const feedOfLive message.CompanyID = 1 << 31

func companyOf(id message.CompanyID) message.CompanyID { return id &^ feedOfLive }

func (f *followed) live() bool { return f.id != companyOf(f.id) }

// isLive says whether the index of an answer to GET is one of what is live.
func isLive(a *message.Message) bool { return a.Token == 1 }

// fits says whether what was read is of the same leader as the changes. Another one may have lost what the last one had told: the changes say
// that, and have to be heard before.
func (f *followed) fits(a *message.Message) bool {
	return isLive(a) == f.live() && (!f.live() || a.Term == f.term.Load())
}

// errMoved is that the leader knows of another pager than this client, or the other way round, or is another one. One of them will soon hear
// of it.
var errMoved = message.Errorf(message.Stale, "the namespace has another pager, or the company another leader")

// feed is where changes of the document are told.
func (x *aDocument) feed() message.CompanyID {
	if isLiveNamespace(x.Schema) {
		return x.in | feedOfLive
	}
	return x.in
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
func (a *watching) ownersOf(id message.CompanyID) (all []message.NodeID) {
	if c := a.store.Directory().Company(companyOf(id)); c != nil {
		for _, o := range c.Owners {
			if !o.Joining {
				all = append(all, o.Node)
			}
		}
	}
	return all
}

// ownerFor is the owner to ask after so many have failed: this very process first, if it is one, then the leader.
func (a *watching) ownerFor(id message.CompanyID, failed int) (message.NodeID, bool) {
	all := a.ownersOf(id)
	if len(all) == 0 {
		return 0, false
	}
	first := func(n message.NodeID) {
		if i := slices.Index(all, n); i > 0 {
			copy(all[1:i+1], all[:i])
			all[0] = n
		}
	}
	if l, ok := a.cfg.Leaders.Get(companyOf(id)); ok {
		first(l.Node)
	}
	if a.cfg.HomeFirst && companyOf(id) == id {
		first(a.cfg.Home)
	}
	return all[failed%len(all)], true
}

// read asks what documents are.
func (f *followed) read(all []*watch.Copy) {
	got, index := make([]*watch.State, len(all)), make([]uint64, len(all))
	var alone []*watch.Copy
	var err error
	if len(all) == 1 {
		got[0], index[0], err = f.readOne(all[0])
	} else {
		alone, err = f.readAll(all, got, index)
	}
	if err != nil {
		wait.Sleep(f.ctx, feedRepeat)
	}
	f.change(func(b *watch.Board) {
		f.reading--
		for i, c := range all {
			switch {
			case c.Company != f.id: // its changes are told elsewhere now
			case got[i] != nil:
				b.Got(c, index[i], got[i])
			case slices.Contains(alone, c):
				f.reading++
				f.tasks.Go(func() { f.read([]*watch.Copy{c}) })
			default:
				b.Failed(c)
			}
		}
	})
}

func (f *followed) readOne(c *watch.Copy) (s *watch.State, index uint64, err error) {
	st := f.all.store
	ctx, cancel := context.WithTimeout(f.ctx, feedWait+feedLost)
	defer cancel()
	m := message.New(message.GET)
	m.Data = []byte(c.Key)
	a, err := st.Do(ctx, companyOf(f.id), m)
	if err == nil {
		err = a.Err()
	}
	switch {
	case err != nil:
		return nil, 0, err
	case !f.fits(a):
		return nil, 0, errMoved
	case a.Length == 0:
		return watch.Missing(a.Index, a.Value), a.Index, nil
	}
	s, err = watch.Read(a.Length, a.Data)
	return s, a.Index, err
}

// readAll reads as many documents as fit into an answer. Those that do not fit are nil, and asked for again. Those
// that a transaction is about to change have to be asked for alone: that may take a while.
func (f *followed) readAll(all []*watch.Copy, got []*watch.State, index []uint64) (alone []*watch.Copy, err error) {
	items := make([]message.Item, len(all))
	for i, c := range all {
		items[i] = message.Item{Kind: message.CheckKey, Key: []byte(c.Key), Value: message.AnyOther}
	}
	a, rows, err := f.refresh(items, message.MaxData)
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		i := r.Item
		switch index[i] = a.Index; {
		case r.Alone:
			alone = append(alone, all[i])
		case r.Version == 0:
			got[i] = watch.Missing(a.Index, a.Length)
		default:
			got[i], err = watch.Read(r.Version, r.Value)
		}
		if err != nil {
			return alone, err
		}
	}
	return alone, nil
}

// refresh asks which keys have other versions than items say.
func (f *followed) refresh(items []message.Item, size uint64) (a *message.Message, rows []message.RefreshRow, err error) {
	ctx, cancel := context.WithTimeout(f.ctx, feedWait+feedLost)
	defer cancel()
	m := message.New(message.REFRESH)
	m.Size = size
	for i := range items {
		if m.Data = message.AppendItem(m.Data, &items[i]); len(m.Data) > message.MaxData-2*message.MaxKey { // the others are asked for later
			break
		}
	}
	a, err = f.all.store.Do(ctx, companyOf(f.id), m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return nil, nil, err
	}
	if !f.fits(a) {
		return nil, nil, errMoved
	}
	rows, err = message.ParseRefreshRows(a.Data, min(a.Value, uint64(len(items))))
	return a, rows, err
}

// check asks which documents have changed, without reading them.
func (f *followed) check(all []watch.Check) {
	items := make([]message.Item, len(all))
	for i, k := range all {
		items[i] = message.Item{Kind: message.CheckKey, Key: []byte(k.Copy.Key), Value: k.Rev}
	}
	a, rows, err := f.refresh(items, 0)
	if err != nil {
		wait.Sleep(f.ctx, feedRepeat)
	}
	f.change(func(b *watch.Board) {
		f.checking = false
		for i, k := range all {
			if err != nil || uint64(i) >= a.Value {
				if k.Copy.Company == f.id {
					b.Unchecked(k)
				}
				continue
			}
			changed := len(rows) > 0 && rows[0].Item == uint64(i)
			if changed {
				rows = rows[1:]
			}
			if k.Copy.Company == f.id {
				b.Checked(k, a.Index, !changed)
			}
		}
	})
}

// redirect has documents watched where they are now, if a namespace was removed and made anew.
func (a *watching) redirect() {
	d := a.store.Directory()
	a.mu.Lock()
	defer a.mu.Unlock()
	if d == a.looked {
		return
	}
	a.looked = d
	anew := false
	for name, id := range a.spaces {
		if now, err := a.store.FindNamespace(d, name); err == nil && incarnation(now) != id {
			anew, a.spaces[name] = true, incarnation(now)
		}
	}
	if !anew {
		return
	}
	for w := range a.watchers {
		a.board.Rename(w, func(name string) (message.CompanyID, string) {
			ns, id, _ := strings.Cut(name, "/")
			s, err := a.store.FindNamespace(d, ns)
			if err != nil {
				return 0, ""
			}
			x, err := locate(s, name, id)
			if err != nil {
				return 0, ""
			}
			return x.feed(), string(x.key)
		})
	}
	a.followAll()
	a.rest()
	a.move()
}
