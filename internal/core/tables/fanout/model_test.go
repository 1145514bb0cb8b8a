package fanout

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"dmalloc/message"
)

// The model is one table in two companies, whose keys change and move, and clients whose feeds lag independently and lose changes.
// Every task is split into steps, between which anything can happen.

const (
	modelTable = "table"
	modelKeys  = 8
)

var modelCompanies = []message.CompanyID{1, 2}

func modelKey(i int) string { return fmt.Sprint("k", i) }

// world is the cluster. A cursor counts log entries; entry 0 is empty, so that no cursor is 0.
type world struct {
	t       *testing.T
	random  *rand.Rand
	logs    [3][]*Change // by company; nil is a change of the placement
	home    map[string]message.CompanyID
	state   map[string]*Change
	version uint64
	clients []*modelClient
	seen    map[string]int // how often each situation occurred
}

type modelClient struct {
	Board
	barrier func() bool // steps the barrier that a move needs
}

// consumer applies events to its copy of the range, across resumptions.
type consumer struct {
	*world
	client   *modelClient
	watcher  *Watcher
	woken    bool
	task     func() bool // steps the running task, and reports whether it is done
	keys     map[string]uint64
	highest  map[string]uint64
	ready    bool
	position string
}

func (w *world) change() {
	key := modelKey(w.random.IntN(modelKeys))
	c, old := &Change{Key: key}, w.state[key]
	if old != nil && w.random.IntN(3) == 0 {
		c.Before = old.Version
		delete(w.state, key)
	} else {
		w.version++
		c.Version, w.state[key] = w.version, c
	}
	w.logs[w.home[key]] = append(w.logs[w.home[key]], c)
}

func (w *world) move() {
	key := modelKey(w.random.IntN(modelKeys))
	w.home[key] = 3 - w.home[key]
	for _, c := range modelCompanies {
		w.logs[c] = append(w.logs[c], nil)
	}
}

// fromFeed copies a change as a feed reports it.
func (w *world) fromFeed(c *Change) *Change {
	return &Change{Key: c.Key, Version: c.Version, Before: c.Before, Partial: c.Version != 0 && w.random.IntN(5) == 0}
}

func (w *world) read(key string) *Change {
	if c := w.state[key]; c != nil {
		return &Change{Key: key, Version: c.Version}
	}
	return nil
}

// hear passes the next entry of a company to a client.
func (w *world) hear(cl *modelClient, c message.CompanyID) {
	at := cl.Cursor(c)
	if at == uint64(len(w.logs[c])) {
		return
	}
	if x := w.logs[c][at]; x == nil {
		cl.Moved(modelTable)
	} else {
		cl.Heard(modelTable, w.fromFeed(x))
	}
	cl.Advance(c, at+1)
}

// lose continues a feed anywhere, as an owner that lags or has no buffer does.
func (w *world) lose(cl *modelClient, c message.CompanyID) {
	cl.Advance(c, uint64(max(len(w.logs[c])-w.random.IntN(10), 1)))
	cl.Lost(modelTable)
}

// beginBarrier returns a function that reports whether the barrier has ended.
func (w *world) beginBarrier(cl *modelClient) func() bool {
	end, first, second := cl.BeginBarrier(modelTable), uint64(len(w.logs[1])), uint64(len(w.logs[2]))
	return func() bool {
		done := cl.Cursor(1) >= first && cl.Cursor(2) >= second
		if done {
			end()
		}
		return done
	}
}

func (w *world) settle(cl *modelClient) {
	switch {
	case cl.barrier == nil && cl.Moving(modelTable):
		cl.barrier = w.beginBarrier(cl)
	case cl.barrier != nil && cl.barrier():
		cl.barrier = nil
	}
}

// connect starts a new watch at any client, from the consumer's last position.
func (x *consumer) connect(r Range) {
	if x.watcher != nil {
		x.client.Leave(x.watcher)
	}
	x.client, x.task, x.ready = x.clients[x.random.IntN(len(x.clients))], nil, false
	x.watcher = &Watcher{Table: modelTable, Range: r, Wake: func() { x.woken = true }}
	x.client.Join(x.watcher, x.position)
}

// take handles one event. Like a real consumer, it sleeps from the first empty Next until it is woken.
func (x *consumer) take() {
	if !x.woken {
		return
	}
	e, ok := x.client.Next(x.watcher)
	x.woken = ok
	if task, ok := x.client.Task(x.watcher); ok {
		x.task = x.steps(&task)
	}
	switch c := e.Change; {
	case !ok:
	case e.Kind == Reset:
		x.seen["reset"]++
		x.keys, x.ready, x.position = map[string]uint64{}, false, ""
	case e.Kind == Ready:
		x.ready = true
	case c.Partial || !x.watcher.Range.Contains(c.Key):
		x.t.Fatalf("unexpected change %+v", c)
	case c.Order() < x.highest[c.Key]:
		x.t.Fatalf("FANOUT2: %+v follows order %d", c, x.highest[c.Key])
	case c.Version == 0:
		x.highest[c.Key] = c.Order()
		delete(x.keys, c.Key)
	default:
		x.highest[c.Key], x.keys[c.Key] = c.Order(), c.Version
	}
	if p := x.client.Position(x.watcher); p != "" && x.random.IntN(3) == 0 {
		x.position = p
	}
}

// steps returns the function that runs a task, one step in each call.
func (x *consumer) steps(t *Task) func() bool {
	cl := x.client
	var read, complete func()
	var barrier func() bool
	switch t.Kind {
	case Sync:
		read, complete = func() {}, func() { cl.Synced(t) }
	case Page:
		var rows []*Change
		end := t.Range.Before
		read = func() {
			for _, key := range slices.Sorted(maps.Keys(x.state)) {
				if !t.Range.Contains(key) {
					continue
				}
				if len(rows) == 2 {
					end = key
					break
				}
				rows = append(rows, x.read(key))
			}
		}
		complete = func() { cl.Paged(t, rows, end) }
	case Load:
		var c *Change
		read, complete = func() { c = x.read(t.Change.Key) }, func() { cl.Loaded(t, c) }
	case Replay:
		ok := x.random.IntN(5) > 0
		read = func() {
			for _, c := range modelCompanies {
				if ok = ok && t.From[c] <= t.To[c]; !ok {
					return
				}
				for _, change := range x.logs[c][t.From[c]:t.To[c]] {
					if change != nil {
						cl.Replayed(t, x.fromFeed(change))
					}
				}
			}
			x.seen["resumed"]++
		}
		complete = func() { cl.Resumed(t, ok) }
	}
	needsBarrier := t.Kind == Sync || t.Kind == Page
	return func() bool {
		switch {
		case read != nil:
			read()
			read = nil
		case needsBarrier && barrier == nil:
			barrier = x.beginBarrier(cl)
		case !needsBarrier || barrier():
			complete()
			return true
		}
		return false
	}
}

func (x *consumer) work() {
	if x.task != nil && x.task() {
		x.task = nil
	}
}

func runModel(t *testing.T, seed uint64, seen map[string]int) {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), logs: [3][]*Change{1: {nil}, 2: {nil}}, home: map[string]message.CompanyID{}, state: map[string]*Change{}, seen: seen}
	for i := range modelKeys {
		w.home[modelKey(i)] = modelCompanies[i%2]
	}
	for range 2 {
		cl := &modelClient{Board: Board{Limit: []int{0, 2500, 4000}[w.random.IntN(3)]}}
		cl.Advance(1, 1)
		cl.Advance(2, 1)
		w.clients = append(w.clients, cl)
	}
	var consumers []*consumer
	for _, r := range []Range{{"k", "l"}, {"k2", "k7"}, KeyRange("k3")} {
		x := &consumer{world: w, highest: map[string]uint64{}}
		x.connect(r)
		consumers = append(consumers, x)
	}
	moves, losses, slow := w.random.IntN(8), w.random.IntN(3), message.CompanyID(w.random.IntN(4))
	for step := range 1200 {
		cl, c, x := w.clients[w.random.IntN(2)], modelCompanies[w.random.IntN(2)], consumers[w.random.IntN(len(consumers))]
		switch n := w.random.IntN(300); {
		case n < 30:
			w.change()
		case n < 30+moves:
			w.move()
		case n >= 40 && n < 40+losses:
			w.lose(cl, c)
		case n == 45 || n == 46:
			x.connect(x.watcher.Range)
		case n < 150:
			if c != slow || step/50%2 == 0 {
				w.hear(cl, c)
			}
		case n < 160:
			w.settle(cl)
		case n < 230:
			x.take()
		default:
			x.work()
		}
		if cl.Queued() > cl.limit() {
			t.Fatalf("FANOUT4: %d bytes are queued", cl.Queued())
		}
	}
	for range 400 { // the changes have stopped
		for _, x := range consumers {
			w.hear(x.client, 1)
			w.hear(x.client, 2)
			w.settle(x.client)
			x.take()
			x.work()
		}
	}
	for _, x := range consumers {
		want := map[string]uint64{}
		for key, c := range w.state {
			if x.watcher.Range.Contains(key) {
				want[key] = c.Version
			}
		}
		if !x.ready || !maps.Equal(x.keys, want) || x.client.Position(x.watcher) == "" {
			t.Fatalf("FANOUT1: the watcher of %v has %v, want %v; ready: %v", x.watcher.Range, x.keys, want, x.ready)
		}
		x.client.Leave(x.watcher)
	}
	for _, cl := range w.clients {
		if cl.queued != 0 || cl.remembered != 0 || len(cl.tables) != 0 {
			t.Fatalf("an empty board has %d queued and %d remembered bytes, and %d tables", cl.queued, cl.remembered, len(cl.tables))
		}
	}
}

func TestModel(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(400) {
		if !t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { runModel(t, seed, seen) }) {
			return
		}
	}
	if seen["reset"] == 0 || seen["resumed"] == 0 {
		t.Errorf("the model misses situations: %v", seen)
	}
}
