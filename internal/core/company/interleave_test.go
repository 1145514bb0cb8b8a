package company

import (
	"fmt"
	"testing"

	"dmalloc/message"
)

// This file tries every order of events for allocating and freeing 8192 bytes that span company 1, the home, and company 2. The
// coordinator may stop or abort at any point. The network may delay each message indefinitely, and deliver it twice. Meanwhile a node
// takes one lease in each company, and the leader expires it.

var spanTxn = message.Txn{Client: message.ClientID{7}, Seq: 1}

const (
	maxInFlight = 8
	events      = 7 + maxInFlight
)

// world is companies 1 and 2, the coordinator, and the messages in flight.
type world struct {
	d        [3]*driver
	step     int                           // the coordinator's position in its script
	giveUp   bool                          // the coordinator aborts
	inFlight [maxInFlight]*message.Message // sent messages; a duplicate may arrive once, at any time
	to       [maxInFlight]int
	copies   [maxInFlight]int // 0: no message; 1: a duplicate is in flight; 2: it has arrived
	home     message.Addr
	backing  message.Addr
	leased   [3]bool // a node has had a lease in the company
}

func newWorld() *world {
	w := &world{}
	for i := 1; i <= 2; i++ {
		w.d[i] = &driver{Company: newTest(message.CompanyID(i))}
	}
	return w
}

func (w *world) send(to int, m *message.Message) {
	for i := range w.inFlight {
		if w.copies[i] == 0 {
			w.inFlight[i], w.to[i], w.copies[i] = m, to, 1
			return
		}
	}
}

func txnMsg(op message.Op, set func(*message.Message)) *message.Message {
	m := msg(op, set)
	m.Txn = spanTxn
	return m
}

func (w *world) request(op message.Op) *message.Message {
	switch op {
	case message.RESERVE:
		return txnMsg(op, func(m *message.Message) { m.Size, m.Value = 4096, 1 })
	case message.COMMIT:
		return txnMsg(op, func(m *message.Message) {
			m.Size, m.Value, m.Blocks = 8192, 4096, []message.Block{{Size: 4096, Company: 2, Behind: w.backing}}
		})
	case message.CONFIRM, message.FINISH:
		return txnMsg(op, func(m *message.Message) { m.Address = w.home })
	case message.FREE:
		return free(w.home)
	}
	return txnMsg(op, nil)
}

// scriptStep is a message of the coordinator and its destination company.
type scriptStep struct {
	to int
	op message.Op
}

var (
	allocateAndFree = []scriptStep{{2, message.RESERVE}, {1, message.COMMIT}, {2, message.CONFIRM}, {1, message.FREE}, {2, message.DROP}, {1, message.FINISH}}
	abandon         = []scriptStep{{1, message.OUTCOME}, {2, message.ABORT}}
)

// coordinate takes the coordinator's next step, and returns false if there is none.
func (w *world) coordinate() bool {
	script := allocateAndFree
	if w.giveUp {
		script = abandon
	}
	if w.step >= len(script) {
		return false
	}
	s := script[w.step]
	m := w.request(s.op)
	w.send(s.to, m)
	r := w.d[s.to].do(m)
	w.step++
	switch {
	case r.Code != message.Done || s.op == message.OUTCOME && r.Value == 1:
		w.step = 99 // the coordinator stops after a failure
	case s.op == message.RESERVE:
		w.backing = r.Address
	case s.op == message.COMMIT:
		w.home = r.Address
	}
	return true
}

// lose delays the coordinator's next message, and makes the coordinator abort.
func (w *world) lose() bool {
	if w.giveUp || w.step > 1 {
		return false
	}
	s := allocateAndFree[w.step]
	w.send(s.to, w.request(s.op))
	w.giveUp, w.step = true, 0
	return true
}

// settle completes one pending transaction, as a leader would.
func (w *world) settle(t *testing.T) bool {
	id := 1
	all := w.d[1].Pending()
	if len(all) == 0 {
		id, all = 2, w.d[2].Pending()
	}
	if len(all) == 0 {
		return false
	}
	must := func(to int, m *message.Message) Result {
		t.Helper()
		r := w.d[to].do(m)
		if r.Code == message.Leased && w.unlease(to) {
			r = w.d[to].do(m)
		}
		if r.Code != message.Done {
			t.Fatalf("%s: %v", m, r)
		}
		return r
	}
	p := all[0]
	if p.State == message.Freeing {
		for _, b := range p.Blocks[1:] {
			must(int(b.Company), w.request(message.DROP))
		}
		must(id, txnMsg(message.FINISH, func(m *message.Message) { m.Address = p.Home }))
		return true
	}
	end := w.request(message.ABORT)
	if r := must(int(p.HomeCompany), w.request(message.OUTCOME)); r.Value == 1 {
		end = txnMsg(message.CONFIRM, func(m *message.Message) { m.Address = r.Address })
	}
	must(id, end)
	return true
}

// act performs event n, and reports whether it was possible.
func (w *world) act(t *testing.T, n int) bool {
	switch n {
	case 0:
		return w.coordinate()
	case 1:
		return w.settle(t)
	case 2:
		return w.lose()
	case 3: // half of a recovery: the leader asks the home, then dies
		if len(w.d[2].Pending()) == 0 {
			return false
		}
		w.d[1].do(w.request(message.OUTCOME))
		return true
	case 4: // half of a free
		for _, p := range w.d[1].Pending() {
			if p.State == message.Freeing {
				w.d[2].do(w.request(message.DROP))
				return true
			}
		}
		return false
	}
	if n < 7 {
		return w.lease(n-4) || w.unlease(n-4)
	}
	i := n - 7
	if i >= len(w.inFlight) || w.copies[i] != 1 {
		return false
	}
	w.copies[i] = 2 // delivered
	w.d[w.to[i]].do(w.inFlight[i])
	return true
}

// lease gives a node a lease on a company's extent, at most once.
func (w *world) lease(id int) bool {
	all := w.d[id].Extents(0, 1)
	if w.leased[id] || len(all) == 0 {
		return false
	}
	m := txnMsg(message.LEASE, func(m *message.Message) { m.Address, m.Final, m.Value = all[0].Address, 3, 1 })
	if id == 2 {
		m.Flags = message.PartOf
	}
	w.leased[id] = w.d[id].do(m).Code == message.Done
	return w.leased[id]
}

// unlease expires a company's leases.
func (w *world) unlease(id int) bool {
	all := w.d[id].AllLeases()
	for _, l := range all {
		w.d[id].do(msg(message.EXPIRE, func(m *message.Message) { m.Token = l.Token }))
	}
	return len(all) > 0
}

func (w *world) check(t *testing.T, path []int) {
	for id := 1; id <= 2; id++ {
		if err := w.d[id].Verify(); err != nil {
			t.Fatalf("%v: %v", path, err)
		}
		for _, l := range w.d[id].AllLeases() {
			if r, ok := w.d[id].recordContaining(w.d[id].pageAddr(l.First)); !ok || r.state != message.Allocated && r.state != message.Part {
				t.Fatalf("%v: a lease in company %d covers no live block", path, id)
			}
		}
	}
}

// end completes all pending transactions, and checks that the allocation exists entirely or not at all.
func (w *world) end(t *testing.T, path []int) {
	for i := 0; w.settle(t); i++ {
		if i > 10 {
			t.Fatalf("%v: recovery does not terminate:\n%s%s", path, w.d[1], w.d[2])
		}
	}
	w.check(t, path)
	home, part := w.d[1].Extents(0, 9), w.d[2].Extents(0, 9)
	if len(home) == 0 && len(part) == 0 {
		if w.d[1].charged+w.d[2].charged+w.d[1].used+w.d[2].used != 0 {
			t.Fatalf("%v: nothing is allocated, but bytes are charged", path)
		}
		return
	}
	if len(home) != 1 || len(part) != 1 || home[0].State != message.Allocated || part[0].State != message.Part || part[0].Home != home[0].Address ||
		home[0].Blocks[1].Behind != part[0].Address {
		t.Fatalf("%v: half an allocation is left:\n%s%s", path, w.d[1], w.d[2])
	}
}

// states describes the companies without indexes and clocks, so that equivalent states compare equal.
func (w *world) states() string {
	var s string
	for _, d := range w.d[1:] {
		s += fmt.Sprint(d.Extents(0, 9), d.ended.has(spanTxn), d.leases.Len(), ";")
	}
	return s
}
