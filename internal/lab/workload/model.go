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

// model is a scenario of random requests, whose answers it predicts from a copy of its objects (WORKLOAD8).
type model struct {
	*scenario
	modelState
	table        string
	base         message.Addr // of its memory
	leased       bool         // the producer takes leases on its memory
	unsynced     int64        // when the oldest write began that a lease may still buffer, or 0
	recent       []string     // its requests, for findings
	awaitWatcher func()       // nil if it has none
	next         *client.Heap // if not nil, it sends the next request

	tx      *client.Tx // if not nil, requests go through this transaction of the producer
	txErr   error
	txWrong string // an answer in tx, which counts only if the commit validates it
}

type modelState struct {
	keys   map[string]modelKey
	memory []byte
}

func (s modelState) clone() modelState { return modelState{maps.Clone(s.keys), slices.Clone(s.memory)} }

func oneOf[T any](dice *rand.Rand, all ...T) T { return all[dice.IntN(len(all))] }

// makeModel creates memory that is never freed during the run, so a late write cannot reach the data of others.
func makeModel(ctx context.Context, r *run) (err error) {
	r.regions, err = r.allocate(ctx, blocks*(blockSize/message.PageSize-2))
	return cmp.Or(err, makeScratch(ctx, r), makeTable(ctx, r.heaps[0], r.object+"-keys", "name:text,n:int", "int"))
}

// modelOf makes a scenario that draws from steps. Successive ones use different keys and memory, because requests may arrive late.
func modelOf(steps ...func(*model)) []builder {
	return []builder{alone(play("model", func(s *scenario) {
		m := &model{scenario: s, table: s.object + "-keys", modelState: modelState{map[string]modelKey{}, make([]byte, regionSize)}}
		m.base = s.regions[s.models.Add(1)%uint64(len(s.regions))] + message.PageSize - regionSize/2
		m.leased = s.name == "leased model"
		m.transact(client.Transaction{Do: []client.TxChange{{Address: m.base, Data: letters(s.value(), regionSize)}}}, message.Done)
		if !m.leased {
			defer m.removeKeys()
			m.moveBack()
			m.startWatch()
			ctx, cancel := context.WithCancel(m.serving)
			defer cancel()
			m.awaitWatcher = m.watchKeys(ctx, m.heaps[0], oneOf(m.dice, []client.WatchOptions{{Prefix: m.id + "."}, {Prefix: m.anyPrefix()}, {Key: m.anyKey()}}...))
			defer m.awaitWatcher()
		}
		for i := 0; i < modelSteps && m.running() && (i < modelSteps/4 || s.loading.Err() == nil); i++ {
			if wait.Sleep(s.loading, time.Duration(s.dice.ExpFloat64()*float64(s.slowdown)*float64(time.Second))/time.Duration(s.cfg.Rate)); s.pauses.Load() == 0 {
				oneOf(s.dice, steps...)(m)
			}
		}
	}))}
}

func (m *model) expect(ok bool, format string, args ...any) {
	if m.over = m.over || m.unsynced != 0 && m.announced(leaderLoss, m.unsynced); ok {
		return
	}
	text := fmt.Sprintf(format, args...) + ", after:\n\t" + strings.Join(m.recent[max(0, len(m.recent)-12):], "\n\t")
	m.txWrong = cmp.Or(m.txWrong, text)
	m.scenario.expect(m.tx != nil, "%s", text)
}

// ask sends a request, which must give the code of want and, if it succeeds, the text. viaGo must not use the model's state, because
// repeats call it later. A change that has no HTTP form has no idempotency key either.
func (m *model) ask(do history.Action, name string, args any, want reply, viaHTTP httpRequest, viaGo func(context.Context, *client.Heap) (reply, error)) (a reply) {
	if !m.running() || m.txErr != nil {
		return a
	}
	if m.leased && m.settings.WriteBack && do == history.Write && name != "transaction" {
		m.unsynced = cmp.Or(m.unsynced, m.clock.Stamp())
	}
	q := &request{name: name, cells: []*cell{{kind: keyCell, name: m.id}}, op: history.Op{Do: do}, unrecorded: true, viaHTTP: viaHTTP, viaGo: viaGo,
		key: m.keyFor(viaHTTP), noKey: viaHTTP.route == "", refusals: map[message.Code]meaning{message.Missing: nothing}}
	if want.code == message.Conflict || m.unsynced != 0 || m.tx != nil { // otherwise send judges it, because it may mean a timeout
		q.refusals[message.Conflict] = nothing
	}
	// Batches have no receipts.
	if do == history.Write && m.tx == nil && !q.noKey && name != "write in a batch" && m.dice.IntN(2) == 0 {
		q.askForReceipt()
	}
	by := m.newCaller(q, m.dice.IntN(2) == 0, m.dice)
	if m.next != nil || m.tx != nil || m.leased && m.dice.IntN(5) > 0 {
		by, m.next = caller{heap: cmp.Or(m.next, m.producer)}, nil
	}
	m.recent = append(m.recent, fmt.Sprintf("%s %.400s (%s, atomically: %t)", name, fmt.Sprint(args), by, m.tx != nil))
	var err error
	if m.tx == nil {
		a, err = m.sendAndRepeat(q, by, m.dice)
		m.over = m.over || err != nil
	} else {
		a, m.txErr = m.attempt(m.tx, q, by, m.cfg.Patience, m.dice)
	}
	m.expect(a.code == want.code && (a.code != message.Done || a.text == want.text), "%s returned %s %q instead of %s %q", name, a.code, a.text, want.code, want.text)
	m.expect(q.viaHTTP.receipt == "" || a.code != message.Done || a.receipt != "", "%s returned no receipt", name)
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
	q.viaHTTP.receipt, q.viaHTTP.parse = "yes", func(x *response) (a reply) {
		if parse != nil {
			a = parse(x)
		}
		a.receipt = x.header.Get("Receipt")
		return a
	}
}

// verify reads everything.
func (m *model) verify() {
	if m.readMemory(0, regionSize); !m.leased {
		m.list(client.TableQuery{Prefix: m.id + ".", Limit: 10}, m.keyNames())
	}
}

// transaction makes several changes, which often overlap, under conditions that may not hold.
func (m *model) transaction() {
	var t client.Transaction
	want, key, before := message.Done, m.anyKey(), m.clone()
	if at, n := m.anyRange(); m.dice.IntN(2) == 0 {
		t.If = append(t.If, client.TxCheck{Address: m.base + message.Addr(at), Data: slices.Clone(m.memory[at : at+n])})
		if m.dice.IntN(4) == 0 {
			t.If[0].Data[m.dice.IntN(n)]++
			want = message.Conflict
		}
	}
	if k := m.keys[key]; m.dice.IntN(3) == 0 {
		version := oneOf(m.dice, k.version, k.version, k.outdated)
		t.If, want = append(t.If, client.TxCheck{Table: m.table, Key: key, Version: version}), cmp.Or(want, k.check(version))
	}
	for range 1 + m.dice.IntN(6) {
		x := m.keyChange(oneOf(m.dice, key, m.anyKey()))
		if m.leased || m.dice.IntN(4) == 0 || m.misses(x) {
			x = m.memoryChange()
		}
		m.apply(x)
		t.Do = append(t.Do, x)
	}
	m.modelState = before
	if m.transact(t, want); want == message.Conflict && m.dice.IntN(2) == 0 {
		m.transact(client.Transaction{Do: t.Do}, message.Done)
	}
	if m.verify(); m.awaitWatcher != nil {
		m.awaitWatcher()
	}
}

func (m *model) transact(t client.Transaction, want message.Code) {
	q := m.run.transaction("", nil, history.Op{}, t)
	if m.ask(history.Write, "transaction", q.viaHTTP.body, reply{code: want}, q.viaHTTP, q.viaGo); want == message.Done {
		for _, x := range t.Do {
			m.apply(x)
		}
	}
}

// atomically runs steps in a transaction, where they must see each other's changes, and commits or aborts it.
func (m *model) atomically() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Patience/3)
	defer cancel()
	before, abort := m.clone(), oneOf(m.dice, nil, nil, nil, io.EOF)
	err := m.producer.Atomically(ctx, func(tx *client.Tx) error {
		m.modelState, m.tx, m.txErr, m.txWrong = before.clone(), tx, nil, ""
		for range 1 + m.dice.IntN(5) {
			oneOf(m.dice, m.changeKey, m.changeKey, m.changeKey, m.scan, m.removePrefix, m.changeMemory, m.changeMemory)()
		}
		return cmp.Or(m.txErr, abort)
	})
	m.tx, m.txErr, m.recent = nil, nil, append(m.recent, fmt.Sprint("commit: ", err))
	if m.over = m.over || !errors.Is(err, abort); err != nil {
		m.modelState, m.txWrong = before, ""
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
	default:
		m.keys[x.Key] = m.keys[x.Key].after(x)
	}
}

func (m *model) anyRange() (at, n int) {
	at = m.dice.IntN(regionSize)
	return at, 1 + m.dice.IntN(regionSize-at)
}

func (m *model) memoryChange() client.TxChange {
	at, n := m.anyRange()
	if m.dice.IntN(2) == 0 {
		return client.TxChange{Kind: client.TxAdd, Address: m.base + message.Addr(at/8*8), Delta: m.dice.Uint64()}
	}
	return client.TxChange{Address: m.base + message.Addr(at), Data: oneOf(m.dice, letters(m.value(), n), letters(m.value(), n), make([]byte, n))}
}

func (m *model) readMemory(at, n int) {
	m.ask(history.Read, "read", at, reply{text: string(m.memory[at : at+n])},
		to("GET /v1/memory/%s", m.base).provided("Range", fmt.Sprintf("bytes=%d-%d", at, at+n-1)).reading(func(x *response) reply { return reply{text: string(x.body)} }),
		func(ctx context.Context, h *client.Heap) (reply, error) {
			b := letters(0, n)
			err := h.ReadAt(ctx, b, m.base+message.Addr(at))
			return reply{text: string(b)}, err
		})
}

func (m *model) changeMemory() {
	switch x := m.memoryChange(); {
	case x.Kind == client.TxAdd && m.tx != nil:
		m.txErr = cmp.Or(m.txErr, m.tx.Add(x.Address, x.Delta))
		m.apply(x)
	case x.Kind == client.TxAdd:
		m.changeWord(x)
	default:
		at := int(x.Address - m.base)
		m.ask(history.Write, "write", []int{at, len(x.Data)}, reply{},
			to("PUT /v1/memory/%s", m.base).with("%s", x.Data).provided("Content-Range", fmt.Sprintf("bytes %d-%d/*", at, at+len(x.Data)-1)),
			func(ctx context.Context, h *client.Heap) (reply, error) {
				return acknowledged(h.WriteAt(ctx, x.Data, x.Address))
			})
		m.apply(x)
	}
	m.readMemory(m.anyRange())
}

// writeBatch writes ranges that overlap and nest, which must take effect in their order.
func (m *model) writeBatch() {
	var writes []batches.Range
	for range 3 + m.dice.IntN(4) {
		at, n := m.anyRange()
		x := batches.Range{Address: m.base + message.Addr(at), Data: letters(m.value(), oneOf(m.dice, regionSize-at, min(n, 4), min(n, 12)))}
		writes = append(writes, x)
		copy(m.memory[at:], x.Data)
	}
	body := list(writes, rangeJSON)
	m.ask(history.Write, "write in a batch", body, reply{}, to("POST /v1/batch/write").with(`{"writes":%s}`, body),
		func(ctx context.Context, h *client.Heap) (reply, error) { return reply{}, h.WriteBatch(ctx, writes) })
	m.readMemory(0, regionSize)
}

// changeWord adds to a word, or swaps it with a guess that may be wrong.
func (m *model) changeWord(x client.TxChange) {
	old := decodeWord(m.memory[x.Address-m.base:])
	c := &cell{words: []message.Addr{x.Address}, seen: observation{value: old + m.dice.Uint64N(2)}}
	q := oneOf(m.dice, addToWord, swapWord, swapWord)(m.run, c, nil)
	found := m.ask(history.Write, q.name, x.Address, reply{}, q.viaHTTP, q.viaGo).values[0]
	m.expect(found == old, "%s found %d instead of %d", q.name, found, old)
	if x.Delta = q.op.Arg - q.op.Old; q.op.Do == history.Add || q.op.Old == old {
		m.apply(x)
	}
}

// lease fills the caches of one or two holders, which changes must then keep current.
func (m *model) lease() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Timeout)
	defer cancel()
	_, _ = m.producer.Lease(ctx, m.base, oneOf(m.dice, "r", "w", "w", "w"), time.Second) // the answers are the same without one
	other := oneOf(m.dice, nil, nil, m.heaps[0], m.heaps[1])
	if other != nil {
		_, _ = other.Lease(ctx, m.base, oneOf(m.dice, "r", "r", "w"), time.Second)
	}
	for range 3 {
		m.next = other
		m.verify()
		m.changeMemory()
	}
}

// sync ends the time in which a fault may lose the writes so far.
func (m *model) sync() {
	q := oneOf(m.dice, syncLease, releaseLease)(m.run, &cell{words: []message.Addr{m.base}}, nil)
	if _, err := m.attempt(m.serving, q, caller{heap: m.producer}, m.cfg.Timeout, m.dice); err == nil && !m.announced(leaderLoss, m.unsynced) {
		m.unsynced = 0
	}
}
