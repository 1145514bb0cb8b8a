package watch

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// value is a company's value for a key at one point in its log.
type value struct {
	version uint64
	stored  []byte
}

// world models a company, clients that edit its documents, and the watchers of a Board. Replies may be late, lost, or from
// lagging owners.
type world struct {
	t       *testing.T
	dice    *rand.Rand
	keys    []string
	index   uint64                       // of the last entry
	newest  uint64                       // version
	moments map[uint64]map[string]value  // after each entry
	newests map[uint64]uint64            // the newest version after each entry
	rows    []message.FeedRow            // all changes
	was     map[string]map[uint64]string // the hash of each version of each key
	acked   uint64                       // every read reflects at least this entry
	lost    uint64                       // no owner still has the changes up to this entry

	b        *Board
	cursor   uint64
	reads    []flight
	checks   []flight
	watchers []*viewer
	told     map[Kind]int
}

func must(t *testing.T) func(*State, error) *State {
	return func(s *State, err error) *State {
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
}

type flight struct {
	copy  *Copy
	check Check
	least uint64 // the reply reflects at least this entry
}

// viewer is a watcher with the state that it builds from its events.
type viewer struct {
	Watcher
	names []string
	has   map[string]*view
}

type view struct {
	rev  uint64
	gone bool
	doc  *document.Document
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, dice: rand.New(rand.NewPCG(seed, 7)), moments: map[uint64]map[string]value{0: {}}, newests: map[uint64]uint64{}, was: map[string]map[uint64]string{}, told: map[Kind]int{}}
	for i := range 1 + w.dice.IntN(6) {
		k := fmt.Sprintf("k%d", i)
		w.keys, w.was[k] = append(w.keys, k), map[uint64]string{}
	}
	w.b = &Board{Limit: []int{0, 1, 2000}[w.dice.IntN(3)]}
	w.entry() // index 0 is invalid
	return w
}

func (w *world) id() string { return strconv.Itoa(w.dice.IntN(6)) }

func (w *world) edit(key string, rev uint64) []byte {
	e := document.Edit{ID: strconv.FormatUint(w.dice.Uint64N(1e6), 10), Of: key, Rev: rev}
	for range w.dice.IntN(4) {
		c := document.Change{Kind: document.Kind(1 + w.dice.IntN(6)), Index: w.dice.IntN(6)}
		switch c.Kind {
		case document.Insert, document.Modify:
			c.Entry = document.Entry{ID: w.id(), Sig: w.id()}
		case document.SetHead, document.SetNext:
			c.Link = w.id()
		default:
			c.Entry.ID = w.id()
		}
		e.Changes = append(e.Changes, c)
	}
	return document.AppendEdit(nil, &e)
}

// entry applies an entry with a few changes, also several of one document.
func (w *world) entry() {
	now := maps.Clone(w.moments[w.index])
	w.index++
	for range w.dice.IntN(4) {
		key := w.keys[w.dice.IntN(len(w.keys))]
		old := now[key]
		r := message.FeedRow{Key: []byte(key), Index: w.index, Before: old.version}
		next := value{}
		switch what := w.dice.IntN(8); {
		case what == 0:
			if old.version == 0 {
				continue
			}
		case what == 1:
			d := &document.Document{ID: key}
			for i := range w.dice.IntN(4) {
				d.Entries = append(d.Entries, document.Entry{ID: strconv.Itoa(i), Sig: w.id()})
			}
			next.stored, _ = document.Put(old.stored, d)
		default:
			r.Edit = w.edit(key, 0)
			stored, _, err := document.Merge(old.stored, old.version, r.Edit)
			if err != nil {
				w.t.Fatal(err)
			}
			if next.stored = stored; stored == nil {
				continue
			}
			if w.dice.IntN(10) == 0 {
				r.Edit = nil // as if it were too long
			}
		}
		if next.stored == nil {
			delete(now, key)
		} else {
			w.newest = max(w.newest+1, w.index)
			next.version, r.Version = w.newest, w.newest
			now[key] = next
			w.was[key][next.version] = must(w.t)(Read(next.version, next.stored)).Hash
		}
		w.rows = append(w.rows, r)
	}
	w.moments[w.index], w.newests[w.index] = now, w.newest
}

// heard polls the feed of an owner that has applied the log up to the given entry.
func (w *world) heard(applied uint64) {
	if w.cursor == 0 {
		w.cursor = applied
		w.b.Begin(1, applied)
		return
	}
	if w.cursor < w.lost {
		w.cursor = max(applied, w.lost)
		w.b.Begin(1, w.cursor)
		return
	}
	var rows []message.FeedRow
	for _, r := range w.rows {
		if r.Index > w.cursor && r.Index <= applied {
			rows = append(rows, r)
		}
	}
	w.cursor = max(w.cursor, applied)
	w.b.Heard(1, rows, w.cursor)
}

// ask sends the Board's pending requests.
func (w *world) ask() {
	for _, c := range w.b.Reads(1, 1+w.dice.IntN(3)) {
		w.reads = append(w.reads, flight{copy: c, least: w.acked})
	}
	for _, k := range w.b.Checks(1, 1+w.dice.IntN(3)) {
		w.checks = append(w.checks, flight{check: k, least: w.acked})
	}
}

// answer replies to one request in flight, from the state at any sufficiently recent entry.
func (w *world) answer() {
	at := func(f flight) uint64 { return f.least + w.dice.Uint64N(w.index-f.least+1) }
	if n := len(w.reads); n > 0 {
		i := w.dice.IntN(n)
		f := w.reads[i]
		w.reads = slices.Delete(w.reads, i, i+1)
		if w.dice.IntN(5) == 0 {
			w.b.Failed(f.copy)
		} else {
			index := at(f)
			s := Missing(index, w.newests[index])
			if v := w.moments[index][f.copy.Key]; v.version != 0 {
				s = must(w.t)(Read(v.version, v.stored))
			}
			w.b.Got(f.copy, index, s)
		}
	}
	if n := len(w.checks); n > 0 {
		i := w.dice.IntN(n)
		f := w.checks[i]
		w.checks = slices.Delete(w.checks, i, i+1)
		index := at(f)
		w.b.Checked(f.check, index, w.moments[index][f.check.Copy.Key].version == f.check.Rev)
	}
}

// join adds a watcher of a few documents, some of which it may already have.
func (w *world) join() {
	v := &viewer{has: map[string]*view{}}
	var seen []Seen
	for _, i := range w.dice.Perm(len(w.keys))[:1+w.dice.IntN(len(w.keys))] {
		s := Seen{Company: 1, Key: w.keys[i], Name: w.keys[i], Sync: w.dice.IntN(4) == 0}
		v.names, v.has[s.Name] = append(v.names, s.Name), &view{}
		if then := w.moments[w.dice.Uint64N(w.acked+1)][s.Key]; then.version != 0 && w.dice.IntN(2) == 0 {
			d, _ := document.ParseStored(then.stored)
			v.has[s.Name] = &view{rev: then.version, doc: &d.Document}
			s.Rev, s.Hash = then.version, document.Hash(&d.Document)
		}
		seen = append(seen, s)
	}
	w.b.Join(&v.Watcher, seen)
	w.watchers = append(w.watchers, v)
}

// tell delivers a watcher's events and checks WATCH1 and WATCH2.
func (w *world) tell(v *viewer, most int) {
	for asleep := false; most > 0 && !asleep; most-- {
		e, ok := w.b.Next(&v.Watcher)
		if !ok {
			return
		}
		asleep = w.b.SuspendIfIdle(&v.Watcher) // as the client does, which saves the call that returns nothing
		w.told[e.Kind]++
		x, s := v.has[e.Name], e.State
		switch e.Kind {
		case Current:
			if x.gone != s.Gone || !x.gone && x.doc != nil && (document.Hash(x.doc) != e.Hash || w.was[e.Name][s.Rev] != e.Hash) {
				w.t.Fatalf("%s is reported as current at %d, and is %+v", e.Name, s.Rev, x)
			}
			x.rev = max(x.rev, s.Rev)
		case Gone:
			if x.gone {
				w.t.Fatalf("%s is gone again", e.Name)
			}
			if s.Rev < x.rev {
				w.t.Fatalf("%s is gone at %d, and was there at %d", e.Name, s.Rev, x.rev)
			}
			*x = view{rev: s.Rev, gone: true}
		case Whole, Changes:
			if s.Rev <= x.rev || w.was[e.Name][s.Rev] != s.Hash || s.Hash != e.Hash {
				w.t.Fatalf("%s: rev %d with hash %s comes after %d; it had %s", e.Name, s.Rev, s.Hash, x.rev, w.was[e.Name][s.Rev])
			}
			to, err := document.ParseStored(s.Stored)
			if err != nil {
				w.t.Fatal(err)
			}
			doc := &to.Document
			if e.Kind == Changes {
				from, _ := document.ParseStored(e.From.Stored)
				if e.FromRev != x.rev {
					w.t.Fatalf("%s: changes of %d come to who has %d", e.Name, e.FromRev, x.rev)
				}
				doc = document.Replay(x.doc, document.Diff(&from.Document, &to.Document))
			}
			if document.Hash(doc) != s.Hash {
				w.t.Fatalf("%s: what the watcher makes of it has another hash", e.Name)
			}
			*x = view{rev: s.Rev, doc: doc}
		}
	}
}

// quiet delivers everything in flight, and compares the watchers' states with the company's.
func (w *world) quiet() {
	w.acked = w.index
	for range 1000 {
		w.heard(w.index)
		w.ask()
		for len(w.reads)+len(w.checks) > 0 {
			w.answer()
		}
		for _, v := range w.b.Woken() {
			if i := slices.IndexFunc(w.watchers, func(x *viewer) bool { return &x.Watcher == v }); i >= 0 {
				w.tell(w.watchers[i], 1000)
			}
		}
	}
	for n, v := range w.watchers {
		for name, x := range v.has {
			now := w.moments[w.index][name]
			if now.version == 0 && !x.gone || now.version != 0 && (x.gone || x.doc == nil || x.rev != now.version || document.Hash(x.doc) != w.was[name][now.version]) {
				w.t.Fatalf("watcher %d has %s as %+v, and it is at %d", n, name, x, now.version)
			}
		}
	}
}

// WATCH1 to WATCH3 and WATCH6: despite delays, losses and lagging owners, each watcher sees
// increasing revs of states that the document had, ending with the current one.
func TestWatchersSeeTheLastState(t *testing.T) {
	all := map[Kind]int{}
	for seed := range uint64(500) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			w := newWorld(t, seed)
			for range 300 {
				switch w.dice.IntN(15) {
				case 0, 1, 2:
					w.entry()
				case 3, 4:
					w.heard(w.acked + w.dice.Uint64N(w.index-w.acked+1))
				case 5, 6:
					w.ask()
				case 7, 8:
					w.answer()
				case 9:
					w.acked += w.dice.Uint64N(w.index - w.acked + 1)
				case 10:
					if len(w.watchers) < 5 {
						w.join()
					} else if i := w.dice.IntN(5); w.dice.IntN(3) == 0 {
						w.b.Leave(&w.watchers[i].Watcher)
						w.watchers = slices.Delete(w.watchers, i, i+1)
					}
				case 11:
					if w.dice.IntN(6) > 0 {
						break
					}
					for _, v := range w.watchers { // the client then stops sending requests, and those in flight are lost
						w.b.Leave(&v.Watcher)
					}
					w.b.End(1)
					w.watchers, w.cursor, w.reads, w.checks = nil, 0, nil, nil
				case 12:
					if w.dice.IntN(8) == 0 {
						w.lost = w.index
					}
				default:
					if len(w.watchers) > 0 {
						w.tell(w.watchers[w.dice.IntN(len(w.watchers))], w.dice.IntN(4))
					}
				}
				if limit := w.b.Limit; limit > 1 && w.b.bytes > limit+(maxHistory+1)*1500 {
					t.Fatalf("copies take %d bytes", w.b.bytes)
				}
			}
			w.quiet()
			for _, v := range w.watchers {
				w.b.Leave(&v.Watcher)
			}
			if n := w.b.Watched(1); n != 0 || len(w.b.Rows()) != 0 || len(w.b.Reads(1, 10)) != 0 || len(w.b.Checks(1, 10)) != 0 {
				t.Fatalf("nobody watches, and %d documents are watched", n)
			}
			for k, n := range w.told {
				all[k] += n
			}
		})
	}
	for _, k := range []Kind{Whole, Changes, Current, Gone} {
		if all[k] < 100 {
			t.Errorf("events of kind %d occurred %d times: the test does not cover them", k, all[k])
		}
	}
	t.Log(all)
}
