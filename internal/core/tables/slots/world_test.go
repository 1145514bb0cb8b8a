package slots_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

const (
	prefix    = "tabletab"
	companies = 5 // with the directory
)

// world is a cluster of companies without Raft or a network, and a directory with one table. Actors are coroutines that yield
// around each request, so a seed fixes the interleaving.
type world struct {
	t     *testing.T
	rand  *rand.Rand
	table message.Table
	all   [companies]*company.Company
	index [companies]uint64
	gen   [companies]uint64
	now   uint64
	txns  uint64

	capacity uint64
	applied  func(c message.CompanyID, m *message.Message, a *company.Applied) // nil unless a test observes the entries
}

func newWorld(t *testing.T, seed uint64, namespace bool) *world {
	w := &world{t: t, rand: rand.New(rand.NewPCG(seed, 1)), now: 1000, capacity: 16 << 20,
		table: message.Table{Name: "t", ID: hex.EncodeToString([]byte(prefix)), Companies: 3}}
	if namespace {
		w.table.Pager = &message.Pager{Kind: "cluster"}
	}
	for c := range heapCompanies {
		w.all[c] = company.New(w.config(c))
	}
	return w
}

func heapCompanies(yield func(message.CompanyID) bool) {
	for c := message.CompanyID(1); c < companies && yield(c); c++ {
	}
}

func (w *world) config(c message.CompanyID) company.Config {
	return company.Config{ID: c, Capacity: w.capacity}
}

func (w *world) layout() slots.Layout { return slots.LayoutOf(&w.table) }

func storedKey(space byte, name string) []byte { return append(append([]byte(prefix), space), name...) }

func request(op message.Op, items ...message.Item) *message.Message {
	m := message.New(op)
	for i := range items {
		m.Data = message.AppendItem(m.Data, &items[i])
	}
	return m
}

func step(op message.Op, txn message.Txn) *message.Message {
	m := message.New(op)
	m.Txn = txn
	return m
}

func (w *world) newTxn() message.Txn {
	w.txns++
	return message.Txn{Client: message.ClientID{1}, Seq: w.txns}
}

// do has a company handle a request at once. Like a client, it resolves the prepared transactions that a read meets.
func (w *world) do(c message.CompanyID, m *message.Message) *message.Message {
	if m.Op.Logged() {
		w.index[c]++
		applied := w.all[c].Apply(w.index[c], &message.Batch{Format: message.LatestFormat, Now: w.now, Messages: []*message.Message{m}})
		if w.applied != nil {
			w.applied(c, m, &applied)
		}
		return applied.Results[0].Answer(m)
	}
	a := w.all[c].Read(m)
	if a.Status != message.Retry {
		return a
	}
	doubts, err := message.ParseDoubts(a.Data[a.Size:])
	w.must(err)
	for _, d := range doubts {
		if w.do(d.Home, step(message.LOOK, d.Txn)).Value == 1 {
			w.do(c, step(message.COMMITPREPARED, d.Txn))
			return w.do(c, m)
		}
	}
	a.Status, a.Data = message.Done, a.Data[:a.Size]
	return a
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// resolve ends a prepared transaction as its home decides, like a leader whose client has died.
func (w *world) resolve(txn message.Txn, home, c message.CompanyID) {
	end := message.ABORT
	if w.do(home, step(message.OUTCOME, txn)).Value == 1 {
		end = message.COMMITPREPARED
	}
	w.do(c, step(end, txn))
}

func (w *world) resolveAll(c message.CompanyID) {
	for _, p := range w.all[c].Pending() {
		if p.State == message.Reserved {
			w.resolve(p.Txn, p.HomeCompany, c)
		}
	}
}

// route is the Item.Route of a key.
func (w *world) route(c message.CompanyID, key []byte) uint8 {
	if base := w.layout().Base(key); base != c {
		return uint8(base)
	}
	return 0
}

func (w *world) getAt(c message.CompanyID, key []byte) *message.Message {
	m := message.New(message.GET)
	m.Data, m.Value = key, uint64(w.route(c, key))
	return w.do(c, m)
}

// find follows the redirects for a key from company c, while nothing else happens.
func (w *world) find(c message.CompanyID, key []byte) (message.CompanyID, *message.Message) {
	for range companies + 1 {
		a := w.getAt(c, key)
		if !slots.IsRedirect(a) {
			w.must(a.Err())
			return c, a
		}
		c = message.CompanyID(a.Value)
	}
	w.t.Fatalf("SLOTS2: the redirects for %q lead in a circle", key)
	return 0, nil
}

// put sets a key while nothing else happens.
func (w *world) put(key, value []byte) *message.Message {
	c, _ := w.find(1, key)
	return w.do(c, request(message.CHANGE, message.Item{Kind: message.SetKey, Key: key, Value: 1, Data: value}))
}

// rows returns the keys that a company stores for the table, without its marker and record.
func (w *world) rows(c message.CompanyID) []message.Row {
	return slices.DeleteFunc(w.all[c].Keys(prefix+"\x01", prefix+"\xff", 1<<30), func(r message.Row) bool { return !slots.Placed(r.Key) })
}

// verify checks each company, and that all of them lead to the same owner for each of the keys.
func (w *world) verify(keys [][]byte) {
	w.t.Helper()
	for c := range heapCompanies {
		w.must(w.all[c].Verify())
	}
	for _, key := range keys {
		owner, _ := w.find(1, key)
		for c := range heapCompanies {
			if other, _ := w.find(c, key); other != owner {
				w.t.Fatalf("SLOTS1: companies %d and %d both own %q", owner, other, key)
			}
		}
	}
}

func (w *world) save(c message.CompanyID) []byte {
	var b bytes.Buffer
	s := w.all[c].Snapshot()
	defer s.End()
	_, err := s.WriteTo(&b)
	w.must(err)
	return b.Bytes()
}

func (w *world) load(c message.CompanyID, saved []byte) {
	var err error
	w.all[c], err = company.Load(bytes.NewReader(saved), w.config(c))
	w.must(err)
}

// recover starts a company's next generation from a saved state.
func (w *world) recover(c message.CompanyID, saved []byte) {
	w.gen[c] = slices.Max(w.gen[:]) + 1
	w.renew(c, saved)
}

// renew starts the generation that the directory has for a company, from a saved state.
func (w *world) renew(c message.CompanyID, saved []byte) {
	w.load(c, saved)
	w.index[c] = w.gen[c] << message.IndexBits
	w.all[c].Renew(w.index[c] + 1)
	w.index[c]++
	w.all[c].Apply(w.index[c], &message.Batch{Format: message.LatestFormat, Now: w.now}) // a new leader's first entry
}

// begin, cancel and end are the directory's steps of a move.
func (w *world) begin(from, to message.CompanyID, owned []int) {
	m := &message.SlotMove{ID: w.table.Moves + 1, From: from, To: to}
	for _, slot := range owned {
		m.Slots = append(m.Slots, uint16(slot))
	}
	w.table.Move, w.table.Moves, w.table.Span = m, m.ID, max(w.table.Reach(), int(to)+1)
}

func (w *world) beginAny() {
	from := w.table.SlotOwner(w.rand.IntN(w.table.SlotCount()))
	owned := w.table.SlotsOf(from)
	first := w.rand.IntN(len(owned)/2 + 1)
	w.begin(from, (from+message.CompanyID(w.rand.IntN(companies-2)))%(companies-1)+1, owned[first:])
}

func (w *world) cancel() {
	m := *w.table.Move
	m.Cancelled = true
	w.table.Move = &m
}

func (w *world) end() {
	owners := make([]byte, w.table.SlotCount())
	for slot := range owners {
		if owners[slot] = byte(w.table.SlotOwner(slot)); w.table.Move.Has(slot) && !w.table.Move.Cancelled {
			owners[slot] = byte(w.table.Move.To)
		}
	}
	w.table.Slots, w.table.Move = owners, nil
}

// actor is a client of a world, and a slots.Cluster.
type actor struct {
	*world
	yield func() bool // lets others run. False means that the actor has died
	dead  bool
}

var errDead = errors.New("the actor has died")

// alone returns an actor that nobody interrupts.
func (w *world) alone() *actor { return &actor{world: w, yield: func() bool { return true }} }

// spawn returns the functions that run an actor up to its next request, and that kill it.
func (w *world) spawn(f func(*actor)) (next func() bool, kill func()) {
	pull, stop := iter.Pull(func(yield func(struct{}) bool) {
		f(&actor{world: w, yield: func() bool { return yield(struct{}{}) }})
	})
	return func() bool { _, alive := pull(); return alive }, stop
}

func (a *actor) pause() error {
	if a.dead = a.dead || !a.yield(); a.dead {
		return errDead
	}
	return nil
}

func (a *actor) Decided() (*message.Directory, error) {
	if err := a.pause(); err != nil {
		return nil, err
	}
	d := &message.Directory{Tables: []message.Table{a.table}}
	for c := range companies {
		d.Companies = append(d.Companies, message.Company{ID: message.CompanyID(c), Generation: a.gen[c]})
	}
	return d, nil
}

func (a *actor) Send(c message.CompanyID, m *message.Message) (*message.Message, error) {
	if err := a.pause(); err != nil {
		return nil, err
	}
	return a.do(c, m), nil
}

func (a *actor) NewTxn() message.Txn { return a.newTxn() }

func (a *actor) Resolve(txn message.Txn, home, c message.CompanyID) {
	if a.pause() == nil {
		a.resolve(txn, home, c)
	}
}

func (a *actor) Pause(n int) error {
	if n > 1000 {
		return fmt.Errorf("the mover has repeated a step %d times", n)
	}
	return a.pause()
}

// mover returns a mover for the table as it is now.
func (a *actor) mover(batchKeys uint64) *slots.Mover {
	t := a.table
	return &slots.Mover{Cluster: a, Table: &t, BatchKeys: batchKeys}
}

// finish carries out the move in progress while nothing else happens.
func (w *world) finish() {
	w.t.Helper()
	for c := range heapCompanies {
		w.resolveAll(c)
	}
	if w.table.Move != nil {
		w.must(w.alone().mover(0).Move())
		w.end()
	}
}

// checkMap checks that each key is stored where the directory says.
func (w *world) checkMap() {
	w.t.Helper()
	for c := range heapCompanies {
		for _, r := range w.rows(c) {
			if want := w.table.SlotOwner(w.layout().Slot(r.Key)); c != want {
				w.t.Fatalf("%q is in company %d, but its slot is in company %d", r.Key, c, want)
			}
		}
	}
}
