package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/batches"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	modelSteps = 40
	regionSize = 96 // bytes of memory around a page boundary; few, so that changes overlap
)

// model is a scenario of random requests, whose answers it predicts from a copy of its objects (WORKLOAD8). Its objects are a
// small region of memory and a few keys of a table, and nobody else uses them. Each step sends a request through ask, which
// compares the answer with the prediction, and applies the same change to the copy. A model ends early (over) when it can no
// longer predict the answers.
//
// A model runs in one of three ways:
//
//   - Normally, each answer is checked at once, and a wrong one is a finding.
//   - Inside atomically (tx is set), reads may be inconsistent as long as the transaction does not commit. So a wrong answer is
//     kept in txWrong, and reported only after a commit.
//   - In a leased model, a write may be only in a lease holder's cache (unsynced), where a fault can lose it. If such a fault is
//     announced, the model ends without a finding.
type model struct {
	*scenario
	modelState
	table        string
	base         message.Addr // the address of its memory
	leased       bool         // its client, run.producer, takes leases on its memory; such a model creates no keys
	unsynced     int64        // the stamp of the oldest write that may still be only in a lease holder's cache, or 0
	recent       []string     // descriptions of its requests so far, for findings
	awaitWatcher func()       // waits until its watcher is up to date; nil if it has no watcher
	next         *client.Heap // if not nil, the client that sends the next request

	tx      *client.Tx // if not nil, requests go through this transaction of the producer
	txErr   error      // the first error in tx
	txWrong string     // a wrong answer in tx, which is a finding only if the transaction commits
}

// modelState is the model's copy of its objects.
type modelState struct {
	keys   map[string]modelKey
	memory []byte
}

func (s modelState) clone() modelState { return modelState{maps.Clone(s.keys), slices.Clone(s.memory)} }

// oneOf returns one of its arguments at random.
func oneOf[T any](rng *rand.Rand, all ...T) T { return all[rng.IntN(len(all))] }

// makeModel creates memory that is never freed during the run, so a late write cannot reach the data of others.
func makeModel(ctx context.Context, r *run) (err error) {
	// Two pages of each block stay spare: one for the alignment, and one because a model's memory extends into the next page.
	r.regions, err = r.allocate(ctx, blocks*(blockSize/message.PageSize-2)) // the addresses of the pages
	return cmp.Or(
		err,
		makeScratch(ctx, r), // the workload's own table, for write skew
		makeTable(ctx, r.heaps[0], r.object+"-keys", "name:text,n:int", "int"), // the table of the models' keys
	)
}

// modelOf makes a scenario that runs a random sequence of the given steps.
func modelOf(steps ...func(*model)) []builder {
	build := play("model", func(s *scenario) { newModel(s).play(steps) })
	return []builder{alone(build)}
}

// newModel returns an empty model. Successive models use different keys and memory, because requests may arrive late.
func newModel(s *scenario) *model {
	page := s.regions[s.models.Add(1)%uint64(len(s.regions))]
	return &model{
		scenario:   s,
		modelState: modelState{keys: map[string]modelKey{}, memory: make([]byte, regionSize)},
		table:      s.object + "-keys",
		base:       page + message.PageSize - regionSize/2, // half of the memory is in the next page
		leased:     s.name == "leased model",
	}
}

// play initializes the model's memory, starts its watcher, and runs up to modelSteps random steps.
func (m *model) play(steps []func(*model)) {
	initialize := client.TxChange{Address: m.base, Data: letters(m.value(), regionSize)}
	m.transact(client.Transaction{Do: []client.TxChange{initialize}}, message.Done)

	if !m.leased {
		// Test slot moves and the start of a watch once. Then keep a watcher for the rest of the run. At the end, the deferred
		// calls run in reverse order: they wait for that watcher, stop it, and remove the keys.
		defer m.removeKeys()
		m.moveBack()
		m.startWatch()

		ctx, cancel := context.WithCancel(m.serving)
		defer cancel()
		choices := []client.WatchOptions{{Prefix: m.id + "."}, {Prefix: m.anyPrefix()}, {Key: m.anyKey()}}
		m.awaitWatcher = m.watchKeys(ctx, m.heaps[0], oneOf(m.rng, choices...))
		defer m.awaitWatcher()
	}

	for i := 0; i < modelSteps && m.running(); i++ {
		if i >= modelSteps/4 && m.loading.Err() != nil { // the first steps run even if the load has stopped
			break
		}
		// Space the steps like the requests of any workload, and skip them while the Set is paused.
		seconds := m.rng.ExpFloat64() * float64(m.slowdown)
		wait.Sleep(m.loading, time.Duration(seconds*float64(time.Second))/time.Duration(m.cfg.Rate))
		if m.pauses.Load() == 0 {
			oneOf(m.rng, steps...)(m)
		}
	}
}

// expect is like scenario.expect, but adds the latest requests to the finding. Within a transaction, the finding waits for the
// commit. The model ends without a finding if a fault may have lost its cached writes.
func (m *model) expect(ok bool, format string, args ...any) {
	if !m.over && m.unsynced != 0 && m.announced(leaderLoss, m.unsynced) {
		m.over = true
	}
	if ok {
		return
	}

	latest := m.recent[max(0, len(m.recent)-12):]
	text := fmt.Sprintf(format, args...) + ", after:\n\t" + strings.Join(latest, "\n\t")
	m.txWrong = cmp.Or(m.txWrong, text)        // atomically reports it after the commit
	m.scenario.expect(m.tx != nil, "%s", text) // outside a transaction, this reports the finding at once
}

// ask sends a request, and checks that the reply has the code of want and, if it succeeds, the text of want. do says whether the
// request reads or writes, and name and args describe it in findings. viaHTTP is empty if the request has no HTTP form, and such
// a request has no idempotency key either. viaGo must not use the model's state, because repeats call it later.
func (m *model) ask(
	do history.Action,
	name string,
	args any,
	want reply,
	viaHTTP httpRequest,
	viaGo func(context.Context, *client.Heap) (reply, error),
) (a reply) {
	if !m.running() || m.txErr != nil {
		return a
	}

	// Under write-back, a plain write may stay in the lease holder's cache, whereas a transaction always goes to the log.
	// Remember the oldest such write, for expect.
	mayBeCached := m.leased && m.settings.WriteBack && do == history.Write && name != "transaction"
	if mayBeCached {
		m.unsynced = cmp.Or(m.unsynced, m.clock.Stamp())
	}

	// Build the request. It is in no history (unrecorded), so its cell only gives it a name in findings.
	q := &request{
		name:       name,
		cells:      []*cell{{kind: keyCell, name: m.id}},
		op:         history.Op{Do: do},
		unrecorded: true,
		viaHTTP:    viaHTTP,
		viaGo:      viaGo,
		key:        m.keyFor(viaHTTP),
		noKey:      viaHTTP.route == "",
		refusals:   map[message.Code]meaning{message.Missing: noEffect},
	}
	// Conflict counts as an answer only if predicted, if cached writes may have been lost, or within a transaction. Otherwise
	// it stays an error, which send judges, because it may also mean that other transactions were in the way until time ran out.
	if want.code == message.Conflict || m.unsynced != 0 || m.tx != nil {
		q.refusals[message.Conflict] = noEffect
	}
	// Ask for a receipt for half of the changes that can have one.
	hasReceipt := do == history.Write && m.tx == nil && !q.noKey && name != "write in a batch"
	if hasReceipt && m.rng.IntN(2) == 0 {
		q.askForReceipt()
	}

	// Choose the caller.
	overHTTP := m.rng.IntN(2) == 0
	by := m.newCaller(q, overHTTP, m.rng)
	clientIsFixed := m.next != nil || m.tx != nil
	if clientIsFixed || (m.leased && m.rng.IntN(5) > 0) { // a leased model mostly uses the client that takes the leases
		by = caller{heap: cmp.Or(m.next, m.producer)}
		m.next = nil
	}
	m.recent = append(m.recent, fmt.Sprintf("%s %.400s (%s, atomically: %t)", name, fmt.Sprint(args), by, m.tx != nil))

	// Send it. Within a transaction, there is a single attempt, and m.tx is its context.
	var err error
	if m.tx == nil {
		a, err = m.sendAndRepeat(q, by, m.rng)
		m.over = m.over || err != nil
	} else {
		a, m.txErr = m.attempt(m.tx, q, by, m.cfg.Patience, m.rng)
	}

	failed := a.code != message.Done
	asPredicted := a.code == want.code && (failed || a.text == want.text)
	m.expect(asPredicted, "%s returned %s %q instead of %s %q", name, a.code, a.text, want.code, want.text)
	m.expect(q.viaHTTP.receipt == "" || failed || a.receipt != "", "%s returned no receipt", name)
	return a
}

// askForReceipt makes a receipt part of the reply, so every repeat must return the same one.
func (q *request) askForReceipt() {
	viaGo, parse := q.viaGo, q.viaHTTP.parse
	q.viaGo = func(ctx context.Context, h *client.Heap) (reply, error) {
		ctx, got := client.WithReceipts(ctx)
		a, err := viaGo(ctx, h)
		a.receipt = strings.Trim(fmt.Sprint(got.Leaves()), "[]")
		return a, err
	}

	q.viaHTTP.receipt = "yes"
	q.viaHTTP.parse = func(x *response) (a reply) {
		if parse != nil {
			a = parse(x)
		}
		a.receipt = x.header.Get("Receipt")
		return a
	}
}

// verify reads all of the model's memory and keys, and compares them with the copy.
func (m *model) verify() {
	m.readMemory(0, regionSize)
	if !m.leased {
		m.list(client.TableQuery{Prefix: m.id + ".", Limit: 10}, m.keyNames())
	}
}

// transaction makes several changes, which often overlap, under conditions that may not hold.
func (m *model) transaction() {
	var t client.Transaction
	want := message.Done
	key := m.anyKey()
	before := m.clone()

	// Choose the conditions.
	at, n := m.anyRange()
	if m.rng.IntN(2) == 0 {
		t.If = append(t.If, client.TxCheck{Address: m.base + message.Addr(at), Data: slices.Clone(m.memory[at : at+n])})
		if m.rng.IntN(4) == 0 {
			t.If[0].Data[m.rng.IntN(n)]++ // makes the condition false
			want = message.Conflict
		}
	}
	if k := m.keys[key]; m.rng.IntN(3) == 0 {
		version := oneOf(m.rng, k.version, k.version, k.outdated) // the current version, or an earlier one
		t.If = append(t.If, client.TxCheck{Table: m.table, Key: key, Version: version})
		want = cmp.Or(want, k.check(version)) // Done is 0, so the first conflict prevails
	}

	// Choose the changes. Each is applied to the copy for now, because it decides which changes are valid after it. The copy is
	// then reset, and transact applies them again if the transaction is to commit.
	for range 1 + m.rng.IntN(6) {
		x := m.keyChange(oneOf(m.rng, key, m.anyKey()))
		if m.leased || m.rng.IntN(4) == 0 || m.misses(x) { // misses: x needs a key that does not exist
			x = m.memoryChange()
		}
		m.apply(x)
		t.Do = append(t.Do, x)
	}
	m.modelState = before

	m.transact(t, want)
	if want == message.Conflict && m.rng.IntN(2) == 0 { // try the same changes without the conditions
		m.transact(client.Transaction{Do: t.Do}, message.Done)
	}
	m.verify()
	if m.awaitWatcher != nil {
		m.awaitWatcher()
	}
}

// transact sends a transaction that must end with the code want, and applies it to the copy if that is Done.
func (m *model) transact(t client.Transaction, want message.Code) {
	q := m.run.transaction("", nil, history.Op{}, t) // only its Go and HTTP forms are used
	m.ask(history.Write, "transaction", q.viaHTTP.body, reply{code: want}, q.viaHTTP, q.viaGo)
	if want == message.Done {
		for _, x := range t.Do {
			m.apply(x)
		}
	}
}

// atomically runs steps in a transaction, where they must see each other's changes, and commits or aborts it.
func (m *model) atomically() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Patience/3)
	defer cancel()
	before := m.clone()
	abort := oneOf(m.rng, nil, nil, nil, io.EOF) // an arbitrary error aborts one transaction in four
	err := m.producer.Atomically(ctx, func(tx *client.Tx) error {
		m.modelState = before.clone() // Atomically may call this function several times
		m.tx = tx
		m.txErr = nil
		m.txWrong = ""
		for range 1 + m.rng.IntN(5) {
			step := oneOf(m.rng,
				m.changeKey, m.changeKey, m.changeKey,
				m.scan, m.removePrefix,
				m.changeMemory, m.changeMemory,
			)
			step()
		}
		return cmp.Or(m.txErr, abort)
	})

	m.tx = nil
	m.txErr = nil
	m.recent = append(m.recent, fmt.Sprint("commit: ", err))
	m.scenario.expect(abort == nil || err != nil, "Atomically succeeded, although its function returned an error")
	// If abort is nil, errors.Is is true only for a nil err.
	if !errors.Is(err, abort) { // neither the intended commit nor the intended abort, so the outcome is unknown
		m.over = true
	}
	if err != nil {
		m.modelState = before
		m.txWrong = ""
	}
	m.scenario.expect(m.txWrong == "", "%s", m.txWrong)
	m.verify()
}

// apply makes a change in the copy.
func (m *model) apply(x client.TxChange) {
	switch at := x.Address - m.base; x.Kind {
	case client.TxWrite:
		copy(m.memory[at:], x.Data)
	case client.TxAdd:
		copy(m.memory[at:], encodeWord(decodeWord(m.memory[at:])+x.Delta))
	default: // a change of a key
		m.keys[x.Key] = m.keys[x.Key].after(x)
	}
}

// anyRange returns the offset and the length of a random part of the model's memory.
func (m *model) anyRange() (at, n int) {
	at = m.rng.IntN(regionSize)
	return at, 1 + m.rng.IntN(regionSize-at)
}

// memoryChange returns a random addition or write.
func (m *model) memoryChange() client.TxChange {
	at, n := m.anyRange()
	if m.rng.IntN(2) == 0 {
		return client.TxChange{Kind: client.TxAdd, Address: m.base + message.Addr(at/8*8), Delta: m.rng.Uint64()}
	}
	data := oneOf(m.rng, letters(m.value(), n), letters(m.value(), n), make([]byte, n))
	return client.TxChange{Address: m.base + message.Addr(at), Data: data}
}

// readMemory reads n bytes at an offset, and compares them with the copy.
func (m *model) readMemory(at, n int) {
	want := reply{text: string(m.memory[at : at+n])}
	viaHTTP := newHTTP("GET /v1/memory/%s", m.base).
		withHeader("Range", fmt.Sprintf("bytes=%d-%d", at, at+n-1)).
		withParser(func(x *response) reply { return reply{text: string(x.body)} })
	viaGo := func(ctx context.Context, h *client.Heap) (reply, error) {
		b := letters(0, n) // not zeros, so that bytes that the read skips are noticed
		err := h.ReadAt(ctx, b, m.base+message.Addr(at))
		return reply{text: string(b)}, err
	}
	m.ask(history.Read, "read", at, want, viaHTTP, viaGo)
}

// changeMemory makes a random change of the memory, and then reads a random range.
func (m *model) changeMemory() {
	switch x := m.memoryChange(); {
	case x.Kind == client.TxAdd && m.tx != nil:
		m.txErr = cmp.Or(m.txErr, m.tx.Add(x.Address, x.Delta))
		m.apply(x)
	case x.Kind == client.TxAdd:
		m.changeWord(x)
	default:
		at := int(x.Address - m.base)
		viaHTTP := newHTTP("PUT /v1/memory/%s", m.base).
			withBody("%s", x.Data).
			withHeader("Content-Range", fmt.Sprintf("bytes %d-%d/*", at, at+len(x.Data)-1))
		viaGo := func(ctx context.Context, h *client.Heap) (reply, error) {
			return acknowledged(h.WriteAt(ctx, x.Data, x.Address))
		}
		m.ask(history.Write, "write", []int{at, len(x.Data)}, reply{}, viaHTTP, viaGo)
		m.apply(x)
	}
	m.readMemory(m.anyRange())
}

// writeBatch writes ranges that overlap and nest, which must take effect in their order.
func (m *model) writeBatch() {
	var writes []batches.Range
	for range 3 + m.rng.IntN(4) {
		at, n := m.anyRange()
		v := m.value()
		size := oneOf(m.rng, regionSize-at, min(n, 4), min(n, 12))
		x := batches.Range{Address: m.base + message.Addr(at), Data: letters(v, size)}
		writes = append(writes, x)
		copy(m.memory[at:], x.Data)
	}

	body := jsonList(writes, rangeJSON)
	viaHTTP := newHTTP("POST /v1/batch/write").withBody(`{"writes":%s}`, body)
	viaGo := func(ctx context.Context, h *client.Heap) (reply, error) {
		return reply{}, h.WriteBatch(ctx, writes)
	}
	m.ask(history.Write, "write in a batch", body, reply{}, viaHTTP, viaGo)
	m.readMemory(0, regionSize)
}

// changeWord adds to a word, or swaps it with a guess that may be wrong.
func (m *model) changeWord(x client.TxChange) {
	old := decodeWord(m.memory[x.Address-m.base:])
	// swapWord expects the value that its cell was last seen with, so a temporary cell carries the guess: old or old+1.
	c := &cell{words: []message.Addr{x.Address}, seen: observation{value: old + m.rng.Uint64N(2)}}
	build := oneOf(m.rng, addToWord, swapWord, swapWord)
	q := build(m.run, c, nil)
	found := m.ask(history.Write, q.name, x.Address, reply{}, q.viaHTTP, q.viaGo).values[0]
	m.expect(found == old, "%s found %d instead of %d", q.name, found, old)

	x.Delta = q.op.Arg - q.op.Old // an addition has Old 0, and a successful swap is equivalent to adding the difference
	if q.op.Do == history.Add || q.op.Old == old {
		m.apply(x)
	}
}

// lease has one or two clients take leases on the memory. It then reads and changes the memory, to check that the holders'
// caches stay current.
func (m *model) lease() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Timeout)
	defer cancel()

	// Errors are ignored, because the answers must be the same without a lease.
	_, _ = m.producer.Lease(ctx, m.base, oneOf(m.rng, "r", "w", "w", "w"), time.Second)
	other := oneOf(m.rng, nil, nil, m.heaps[0], m.heaps[1])
	if other != nil {
		_, _ = other.Lease(ctx, m.base, oneOf(m.rng, "r", "r", "w"), time.Second)
	}

	for range 3 {
		m.next = other // if it is not nil, the other client makes the read
		m.verify()
		m.changeMemory()
	}
}

// sync writes back the cached writes, by syncing or releasing the lease. After that, a fault may no longer lose them.
func (m *model) sync() {
	build := oneOf(m.rng, syncLease, releaseLease)
	q := build(m.run, &cell{words: []message.Addr{m.base}}, nil)
	_, err := m.attempt(m.serving, q, caller{heap: m.producer}, m.cfg.Timeout, m.rng)
	// If a fault may already have lost the cached writes, unsynced must stay set, so that expect ends the model.
	if err == nil && !m.announced(leaderLoss, m.unsynced) {
		m.unsynced = 0
	}
}
