package coherence

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// The model simulates nodes, programs, network links and the log, driven by a seed. Each page holds one number, and each write
// stores a new, higher one.

const (
	modelNodes = 4
	modelPages = 6
)

var seeds = flag.Int("seeds", 300, "histories that TestHistories plays")

type world struct {
	rng           *rand.Rand
	bug           string
	m             *message.Mapping
	logged        [modelPages]uint64
	newest        [modelPages]uint64
	mayBeStale    [modelPages]bool   // a user has accepted an older version
	oldestAllowed [modelPages]uint64 // the log once had this value, so even an accepted version cannot be older
	writes        uint64
	nodes         [modelNodes]*machine
	links         [modelNodes][modelNodes]link
	entries       []func() // pending log proposals and their replies
	recalls       []message.Recall
	deaths        int
	losses        int
	keepSpares    bool
	discarding    pendingDiscard
}

// mappingKind selects the mapping of a history.
type mappingKind string

const (
	ordinaryMapping mappingKind = "ordinary"
	scratchMapping  mappingKind = "scratch"
	sparseMapping   mappingKind = "sparse"
)

type link struct {
	queue  []Message
	broken uint64 // messages up to this epoch are dropped
}

type machine struct {
	*world
	id            message.NodeID
	session       uint64
	since, epoch  uint64
	joined        uint64 // the lowest epoch that it may enter
	table         [modelPages]Entry
	bytes, spares [modelPages]uint64
	reads, stores [modelPages]bool   // what the page tables of its programs allow
	written       [modelPages]uint64 // its latest writes, which no accepted loss may undo if it keeps spares (COHERENCE9)
	holder        *Holder
	home          *Home
	crashAfter    int // the process is killed during the nth next Memory call; 0 means never
}

type (
	killed    struct{}
	violation string
)

// interleave simulates what can happen between two of the Holder's Memory calls: a program may write, and the process may be
// killed.
func (n *machine) interleave() {
	if page := n.rng.IntN(modelPages); n.stores[page] {
		n.access(page, true)
	}
	if n.crashAfter--; n.crashAfter == 0 {
		panic(killed{})
	}
}

func encode(words []uint64) []byte {
	b := make([]byte, len(words)*message.PageSize)
	for i, w := range words {
		byteOrder.PutUint64(b[i*message.PageSize:], w)
	}
	return b
}

func decode(words []uint64, b []byte) {
	for i := range len(b) / message.PageSize {
		words[i] = byteOrder.Uint64(b[i*message.PageSize:])
	}
}

func (n *machine) Fill(first int, data []byte) { decode(n.bytes[first:], data); n.interleave() }
func (n *machine) Unstow(first, k int)         { copy(n.bytes[first:], n.spares[first:][:k]); n.interleave() }
func (n *machine) Forget(first, k int)         { n.interleave(); clear(n.spares[first:][:k]) }
func (n *machine) Read(first, k int) []byte    { defer n.interleave(); return encode(n.bytes[first:][:k]) }

// Extents yields as little as it may.
func (n *machine) Extents(first, end int) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		for page := first; page < end; page++ {
			used := n.table[page] != 0 || n.reads[page]
			if used && !yield(page, page+1) {
				return
			}
		}
	}
}

func (n *machine) Protect(first, k int) {
	if n.interleave(); n.bug != "copies before it protects" {
		clear(n.stores[first:][:k])
	}
}

func (n *machine) Punch(first, k int) {
	n.interleave()
	if clear(n.stores[first:][:k]); n.bug != "answers before it punches" {
		clear(n.reads[first:][:k])
		clear(n.bytes[first:][:k])
	}
}

func (n *machine) Stow(first, k int) []byte {
	if n.bug != "keeps no spare" {
		copy(n.spares[first:], n.bytes[first:][:k])
	}
	return n.Read(first, k)
}

func (n *machine) Send(to message.NodeID, m Message) {
	if l := &n.links[n.id][to]; m.Epoch > l.broken {
		m, _ = Parse(m.Append(nil))
		l.queue = append(l.queue, m)
	}
}

// epochLog implements Log for the home of one epoch.
type epochLog struct {
	*machine
	homeEpoch uint64
}

func (l epochLog) do(step uint64, s message.MapStep, effect, then func()) {
	home := l.home
	l.entries = append(l.entries, func() {
		epoch := l.homeEpoch
		if l.bug == "takes steps of an old epoch" {
			epoch = l.m.Epoch
		}
		if !l.step(step, epoch, s) {
			return
		}
		effect()
		l.entries = append(l.entries, func() {
			if l.home == home && l.epoch == l.homeEpoch {
				then()
			}
		})
	})
}

func (l epochLog) Step(step uint64, s message.MapStep, then func()) { l.do(step, s, func() {}, then) }

func (l epochLog) Load(first, n int, then func([]byte)) {
	var data []byte
	l.do(message.MapOpen, message.MapStep{}, func() { data = encode(l.logged[first:][:n]) }, func() { then(data) })
}

func (l epochLog) Save(first int, data []byte, then func()) {
	l.do(message.MapSave, message.MapStep{}, func() {
		decode(l.logged[first:], data)
		l.m = Saved(l.m, first, first+len(data)/message.PageSize)
	}, then)
}

func (w *world) step(step, epoch uint64, s message.MapStep) bool {
	m, err := Step(w.m, step, epoch, s)
	if err == nil {
		w.m = m
	}
	return err == nil
}

// use checks that word is the latest value of its page, and overwrites it if write is set.
func (w *world) use(who string, page int, word *uint64, write bool) {
	if *word != w.newest[page] && (!w.mayBeStale[page] || *word < w.oldestAllowed[page]) {
		panic(violation(fmt.Sprintf("%s reads %d in page %d, which has %d", who, *word, page, w.newest[page])))
	}
	if write {
		w.writes++
		*word = w.writes
	}
	w.newest[page] = *word
}

func (n *machine) access(page int, write bool) {
	if n.discarding.covers(page) { // its contents are undefined
		return
	}
	for _, x := range n.nodes {
		if n.keepSpares && n.bytes[page] < x.written[page] {
			panic(violation(fmt.Sprintf("node %s reads %d in page %d, where node %s has written %d", n.id, n.bytes[page], page, x.id, x.written[page])))
		}
	}
	n.use("node "+n.id.String(), page, &n.bytes[page], write)
	if x := n.m.Member(n.id); write && x != nil && x.Left == 0 {
		n.written[page] = n.bytes[page]
	}
	if n.epoch == n.m.Epoch && n.holder.Begun() {
		n.mayBeStale[page] = false
	}
}

// touch simulates a program's load or store. It returns false if the program has to wait for the page.
func (n *machine) touch(page int, write bool) bool {
	if s := n.holder.State(page); s.Valid() {
		n.reads[page], n.stores[page] = true, s == Exclusive
	}
	if !n.reads[page] || write && !n.stores[page] {
		n.holder.Want(page, 1+n.rng.IntN(3), write)
		return false
	}
	n.access(page, write)
	return !n.discarding.covers(page)
}

// clientAccess simulates a client's read or write through the log. It returns false if the client has to wait for a recall.
func (w *world) clientAccess(page int, write bool) bool {
	r := message.Recall{First: page, End: page + 1, Loan: message.LentToRead}
	if write {
		r.Loan = message.NotLent
	}
	w.recalls = slices.DeleteFunc(slices.Clone(w.recalls), func(x message.Recall) bool { return x == r || w.m.Units[x.First].Loan <= x.Loan })
	if w.m.Units[page].Loan > r.Loan {
		w.recalls = append(w.recalls, r)
		return false
	}
	w.use("a client", page, &w.logged[page], write)
	w.mayBeStale[page], w.oldestAllowed[page] = false, w.logged[page]
	return true
}

func (n *machine) memberStep() message.MapStep {
	s := message.MapStep{Member: message.Mapper{Node: n.id, Session: n.session}, Scratch: true, Sparse: true}
	if x := n.m.Member(n.id); x != nil {
		s.Member.Joined = x.Joined
	}
	return s
}

// renew joins the mapping if necessary, and enters the latest epoch.
func (n *machine) renew() {
	if n.joined == 0 {
		if !n.step(message.MapJoin, 0, n.memberStep()) {
			return
		}
		n.joined = n.m.Epoch
	}
	if n.epoch != n.m.Epoch {
		if x := n.m.Member(n.id); x.Since != n.since {
			n.holder.Wipe()
			n.since = x.Since
		}
		before := n.home
		n.epoch, n.home = n.m.Epoch, nil
		if m := *n.m; m.Home == n.id {
			if n.bug == "overlooks dead members" {
				m.Dead = nil
			}
			if n.bug == "keeps a saved unit blank" {
				m.Units = slices.Clone(m.Units)
				m.Units[1].Blank = true
			}
			n.home = NewHome(m, before, n, epochLog{n, n.epoch})
		}
		n.holder.Enter(n.m)
	}
	if n.home != nil {
		n.home.Recall(n.recalls)
		n.changeQuota()
	}
}

func (n *machine) restart() {
	n.crashAfter, n.epoch, n.joined, n.home = 0, 0, 0, nil
	n.holder = NewHolder(n.id, n.table[:], n, n)
	n.holder.KeepSpares = n.keepSpares && n.bug != "forgets its last version"
}

func (n *machine) receive(from int) {
	l := &n.links[from][n.id]
	if len(l.queue) == 0 {
		return
	}
	m := l.queue[0]
	l.queue = l.queue[1:]
	switch {
	case m.Kind.ForHome():
		if n.home != nil && n.epoch != 0 {
			n.home.Handle(message.NodeID(from), m)
		}
	case m.Kind == Erase && n.bug == "erases only valid copies" && !n.holder.State(m.First).Valid():
		n.holder.SendToHome(Message{Kind: Done, First: m.First})
	case !n.holder.Handle(m):
	case m.Kind == Lost:
		n.losses++
	case m.Kind == Begin:
		n.sendDiscard()
	case m.Kind == Flushed:
		n.discarded(m.Stamp)
	}
}

func (n *machine) injectFault(deadly bool) {
	switch kind := n.rng.IntN(8); {
	case kind == 0:
		n.crashAfter = 1 + n.rng.IntN(4)
	case kind == 1:
		l := &n.links[n.id][n.rng.IntN(modelNodes)]
		l.queue, l.broken, n.joined = l.queue[:n.rng.IntN(len(l.queue)+1)], n.m.Epoch, 0
	case kind <= 4:
		if n.bug != "does not freeze" {
			n.holder.Freeze()
		}
		if n.epoch, n.joined = 0, 0; kind > 2 {
			n.step(message.MapExpire, 0, n.memberStep())
		}
	case kind == 5 && deadly:
		n.step(message.MapExpire, 0, n.memberStep())
		*n = machine{world: n.world, id: n.id, session: n.session + 1}
		n.deaths++
		n.restart()
	case kind == 6 && deadly && n.rng.IntN(3) == 0:
		n.accept()
	default:
		if valid, spares := n.holder.PageCounts(); valid+spares == 0 && n.epoch != 0 {
			epoch := n.epoch
			n.restart()
			n.step(message.MapLeave, epoch, n.memberStep())
		}
	}
}

func (w *world) accept() {
	for _, page := range Unsaved(w.m) {
		w.mayBeStale[page] = true
	}
	for page := range modelPages {
		w.mayBeStale[page] = w.mayBeStale[page] || w.m.Sparse() // its one unit has all pages
	}
	for _, x := range w.m.Absent() {
		if x := w.m.Member(x.Node); x != nil && x.Left != 0 {
			clear(w.nodes[x.Node].written[:])
		}
	}
	w.step(message.MapAccept, 0, message.MapStep{})
}

// randomEvent simulates one random event. If users is false, it starts no new accesses or faults.
func (w *world) randomEvent(users, deadly bool) {
	n, page, write := w.nodes[w.rng.IntN(modelNodes)], w.rng.IntN(modelPages), w.rng.IntN(2) == 0
	defer func() {
		if r := recover(); r == (killed{}) {
			n.restart()
		} else if r != nil {
			panic(r)
		}
	}()
	switch x := w.rng.IntN(400); {
	case x < 290:
		n.receive(w.rng.IntN(modelNodes))
	case x < 315:
		if len(w.entries) > 0 {
			i := w.rng.IntN(len(w.entries))
			f := w.entries[i]
			w.entries = slices.Delete(w.entries, i, i+1)
			f()
		}
	case x < 350:
		if n.joined != 0 || !users || w.rng.IntN(8) == 0 {
			n.renew()
		}
	case x < 355:
		if n.home != nil && n.epoch != 0 {
			n.home.ReleaseSpares()
		}
	case !users:
	case x < 395:
		n.touch(page, write)
	case x < 398 && w.m.Sparse():
		n.discard(page)
	case x < 398:
		w.clientAccess(page, write)
	case x < 399:
		n.holder.SendToHome(Message{Kind: Flush, First: page, Pages: modelPages - page, Write: write})
	default:
		n.injectFault(deadly)
	}
}

// runUntil runs the model without new accesses or faults until f returns true.
func (w *world) runUntil(what string, f func() bool) {
	for i := 0; !f(); i++ {
		if i == 2000 {
			panic(violation(what + " waits for ever"))
		}
		for range 10 {
			w.randomEvent(false, false)
		}
	}
}

// growScratch replaces the mapping with the heap of a job, whose pages after the first are blank.
func (w *world) growScratch() {
	size := w.m.Size
	w.m = Create(w.m.Address, 1, 0, message.FileChange{Reserve: size})
	w.step(message.MapJoin, 0, w.nodes[0].memberStep())
	w.m, _ = Change(w.m, message.FileChange{Request: 1, Size: &size})
}

func runHistory(seed uint64, bug string, kind mappingKind) (w *world, found violation) {
	defer func() {
		if r := recover(); r != nil {
			var ok bool
			if found, ok = r.(violation); !ok {
				panic(r)
			}
		}
	}()
	w = &world{rng: rand.New(rand.NewPCG(seed, 18)), bug: bug, m: Open(message.HeapBase, modelPages*message.PageSize, 1, 0)}
	w.keepSpares = seed%4 >= 2 && kind != sparseMapping
	for i := range w.nodes {
		w.nodes[i] = &machine{world: w, id: message.NodeID(i), session: 1}
		w.nodes[i].restart()
	}
	switch kind {
	case scratchMapping:
		w.growScratch()
	case sparseMapping:
		w.m = newSparse(w.m.Size)
	}
	for range 10_000 {
		w.randomEvent(true, seed%2 == 1)
	}
	for _, n := range w.nodes {
		n.crashAfter = 0
	}
	if w.deaths > 0 { // no page may stay lost unless a node has died
		w.accept()
	}
	for page := range modelPages {
		w.recalls = nil
		w.runUntil("a program", func() bool { return w.nodes[page%modelNodes].touch(page, true) })
		w.runUntil("a client", func() bool { return w.m.Sparse() || w.clientAccess(page, true) })
	}
	return w, ""
}

// TestHistories checks COHERENCE1 to COHERENCE7, COHERENCE9 and COHERENCE10: no read returns a stale value unless a user has
// accepted it, and every page becomes usable again after the faults.
func TestHistories(t *testing.T) {
	slow.Skip(t)
	runHistories(t, *seeds, ordinaryMapping)
	runHistories(t, *seeds, scratchMapping)
	runHistories(t, *seeds, sparseMapping)
}

func runHistories(t *testing.T, count int, kind mappingKind) {
	writes, losses := uint64(0), 0
	for seed := range uint64(count) {
		w, wrong := runHistory(seed, "", kind)
		if wrong != "" {
			t.Fatalf("seed %d, %s mapping: %s", seed, kind, wrong)
		}
		writes, losses = writes+w.writes, losses+w.losses
	}
	if writes < 30*uint64(count) || losses < count {
		t.Errorf("%d writes and %d lost pages prove little", writes, losses)
	}
}

func TestPlantedBugsAreFound(t *testing.T) {
	for _, bug := range []string{"copies before it protects", "answers before it punches", "keeps no spare", "takes steps of an old epoch", "overlooks dead members", "does not freeze", "forgets its last version", "keeps a saved unit blank", "erases only valid copies"} {
		kinds := map[string]mappingKind{"keeps a saved unit blank": scratchMapping, "erases only valid copies": sparseMapping}
		wrong := violation("")
		for seed := uint64(0); seed < 2000 && wrong == ""; seed++ {
			_, wrong = runHistory(seed, bug, cmp.Or(kinds[bug], ordinaryMapping))
		}
		if wrong == "" {
			t.Errorf("a node or log that %s is not found", bug)
		}
	}
}

func FuzzMessages(f *testing.F) {
	for _, m := range []Message{{Kind: Want, Epoch: 1, Pages: 2, Write: true}, {Kind: Have, Epoch: 1, Data: reportOf([]Entry{1, 2, 3, 4}, maps.All(map[int]int{0: 4}))}, {Kind: Drop, Epoch: 1, First: 5, Pages: 1}} {
		f.Add(m.Append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Parse(b)
		if err != nil {
			return
		}
		if !bytes.Equal(m.Append(nil), b) {
			t.Fatalf("%+v is written otherwise than it was read", m)
		}
		m.Node %= modelNodes
		n := &machine{world: &world{rng: rand.New(rand.NewPCG(1, 1)), m: Open(message.HeapBase, modelPages*message.PageSize, 1, 0)}}
		n.restart()
		n.renew()
		for range 2 { // during recovery, and after it
			n.holder.Handle(m)
			n.home.Handle(0, m)
			n.receive(0)
		}
	})
}
