package keydrill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
)

// longestWatch is how long a watcher stays with one client before it resumes through the next.
const longestWatch = 3 * time.Second

// watcher keeps a copy of the keys that have a prefix, and records every change to it (KEYDRILL5).
type watcher struct {
	prefix string

	mu     sync.Mutex // guards what follows
	rows   map[string]row
	stale  map[string]row // since a reset: the rows that have not been sent again; nil otherwise
	events []event
	err    error // that ended the latest watch early
}

func (x *watcher) name() string { return fmt.Sprintf("the watcher of the prefix %q", x.prefix) }

func (w *Workload) startWatchers(ctx context.Context) {
	ctx, w.stopWatchers = context.WithCancel(ctx)
	for i, prefix := range []string{"", expiringPrefix, ledgerPrefix} {
		x := &watcher{prefix: prefix, rows: map[string]row{}}
		w.watchers = append(w.watchers, x)
		w.watching.Go(func() { w.follow(ctx, x, i) })
	}
}

func (w *Workload) endWatchers() {
	w.stopWatchers()
	w.watching.Wait()
}

// follow watches until ctx ends. The first watcher keeps one watch open throughout. The others move from client to client, and
// miss some changes in between. During the final checks they stay, because a new watch would repair a copy that is stuck.
func (w *Workload) follow(ctx context.Context, x *watcher, number int) {
	rng, position := rand.New(rand.NewPCG(w.cfg.Seed, 0x3a7c+uint64(number))), ""
	for turn := number; ; turn++ {
		watch, cancel := context.WithCancel(ctx)
		timer := time.AfterFunc(time.Duration(rng.Int64N(int64(longestWatch))), func() {
			if number > 0 && !w.finishing.Load() {
				cancel()
			}
		})
		if position != "" {
			w.count(func(f *Figures) { f.Resumes++ })
		}
		for e, err := range w.cfg.Heaps[turn%len(w.cfg.Heaps)].WatchTable(watch, w.table, client.WatchOptions{Prefix: x.prefix, Resume: position}) {
			if err == nil {
				position = cmp.Or(e.Position, position)
				x.receive(e, w.now())
			} else if watch.Err() == nil {
				x.fail(err)
				w.checkError(err)
			}
		}
		timer.Stop()
		cancel()
		if !wait.Sleep(ctx, time.Duration(1+rng.IntN(4))*w.cfg.Pause) {
			return
		}
	}
}

func (x *watcher) fail(err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.err = err
}

func (x *watcher) receive(e client.TableEvent, now time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.err = nil
	remove := func(key string) {
		delete(x.rows, key)
		x.events = append(x.events, event{at: now, key: key, gone: true})
	}
	switch e.Kind {
	case client.WatchReset:
		x.stale = maps.Clone(x.rows)
	case client.WatchReady:
		for key := range x.stale {
			remove(key)
		}
		x.stale = nil
	case client.WatchPut:
		r := rowOf(e.Row)
		x.rows[e.Row.Key] = r
		x.events = append(x.events, event{at: now, key: e.Row.Key, value: r.value, version: e.Row.Version})
	case client.WatchRemove, client.WatchExpire:
		remove(e.Row.Key)
	}
	delete(x.stale, e.Row.Key)
}

// state returns the watcher's copy, and why it has no watch at the moment, if it has none.
func (x *watcher) state() (map[string]row, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return maps.Clone(x.rows), x.err
}

// awaitExpiries waits until the watchers have seen the last keys expire. Nothing reads those keys meanwhile, so this tests the
// leaders' timers. It does not wait for a deadline that a wrong clock may have put far into the future.
func (w *Workload) awaitExpiries(ctx context.Context, puts []*put, clocks skews) {
	soon := w.now() + longestTTL + 2*clockTolerance
	due := map[int64]*put{}
	for _, p := range puts {
		if p.mustExpireBy(span{soon, soon}, clocks) {
			due[p.value] = p
		}
	}
	err := w.retry(ctx, func(context.Context, *client.Heap) error {
		for _, x := range w.watchers {
			rows, _ := x.state()
			for key, r := range rows {
				if p := due[r.value]; p != nil && p.key == key {
					return fmt.Errorf("%s has not seen %s expire", x.name(), p)
				}
			}
		}
		return nil
	})
	if err != nil {
		w.find(CheckExpiry, "%v after healing, %v", w.cfg.Patience, err)
	}
}

// awaitWatchers waits until every watcher's copy equals a listing, and returns that listing. It lists again and again, because
// unanswered writes and late deadlines can still change the table.
func (w *Workload) awaitWatchers(ctx context.Context) (table map[string]row, err error) {
	var behind error
	last := w.retry(ctx, func(ctx context.Context, h *client.Heap) error {
		rows, err := list(ctx, h, w.table, "")
		if err != nil {
			return err
		}
		table, behind = rows, nil
		for _, x := range w.watchers {
			want := maps.Clone(rows)
			maps.DeleteFunc(want, func(key string, _ row) bool { return !strings.HasPrefix(key, x.prefix) })
			got, failed := x.state()
			if d := difference(got, want, false); d != "" {
				behind = errors.Join(fmt.Errorf("%s has not reached the final state: %s", x.name(), d), failed)
			}
		}
		return behind
	})
	if table == nil {
		return nil, last
	}
	if behind != nil {
		w.find(CheckWatch, "%v after healing, %v", w.cfg.Patience, behind)
	}
	return table, nil
}

// list reads the keys that have a prefix. They fit on one page, which shows one instant, except after very many unanswered writes.
func list(ctx context.Context, h *client.Heap, table, prefix string) (map[string]row, error) {
	rows := map[string]row{}
	for r, err := range h.TableRows(ctx, table, client.TableQuery{Prefix: prefix, Values: true}) {
		if err != nil {
			return nil, err
		}
		rows[r.Key] = rowOf(r)
	}
	return rows, nil
}

func rowOf(r client.TableRow) row { return row{numberOf(r.Value), r.LeftMS > 0} }
