package cache

import (
	"fmt"
	"testing"
	"time"

	"dmalloc/message"

	"pgregory.net/rapid"
)

// model is a cache together with a minimal leader that follows LEASE1 to LEASE6 and LEASE13, and the messages between them.
// Messages arrive in any order, and twice where a retry can cause that.
type model struct {
	*Cache
	now       time.Duration // at the leader
	drift     time.Duration // percent by which the holder's clock is faster
	next      uint64        // source of unique tokens and values
	committed [modelPages * cellsPerPage]uint64
	leases    []activeLease
	grants    []grant
	revokes   []message.Lease
	consents  []uint64
	reads     []pendingRead
	writes    []*pendingWrite
	// absorbed holds the buffered values that a read must return. owed holds those that must be flushed or reported as lost.
	absorbed map[int]uint64
	owed     map[int]uint64
}

// The model's memory is modelPages pages, each with cellsPerPage cells of 8 bytes.
const (
	modelPages   = 4
	cellsPerPage = 3
)

type activeLease struct {
	message.Lease
	since time.Duration
}

type grant struct {
	message.Lease
	sent time.Duration
}

type pendingRead struct {
	Fill
	bytes []byte // nil before the leader has served it
}

// pendingWrite is a write or a piece that has been sent, but whose reply has not arrived.
type pendingWrite struct {
	w       *Write
	piece   DirtyRange
	token   uint64
	cell    int
	values  []uint64
	applied bool
	outcome Outcome
}

func cellAddr(i int) message.Addr { return addr(i/cellsPerPage, i%cellsPerPage*8) }

func (w *model) holderClock() time.Duration { return w.now + w.now*w.drift/100 }

func (w *model) nextNumber() uint64 { w.next++; return w.next }

func encode(values []uint64) (b []byte) {
	for _, v := range values {
		for i := range 8 {
			b = append(b, byte(v>>(8*i)))
		}
	}
	return b
}

func decode(b []byte) (v uint64) {
	for i := range 8 {
		v |= uint64(b[i]) << (8 * i)
	}
	return v
}

// leaseAt returns the leader's lease that covers cell i, or nil.
func (w *model) leaseAt(i int) *activeLease {
	for j := range w.leases {
		if l := &w.leases[j]; l.Address <= cellAddr(i) && cellAddr(i) < l.Address+message.Addr(l.Size) {
			return l
		}
	}
	return nil
}

func (w *model) expire(keep func(l activeLease) bool) {
	kept := w.leases[:0]
	for _, l := range w.leases {
		if keep(l) {
			kept = append(kept, l)
		}
	}
	w.leases = kept
}

func (w *model) ask(t *rapid.T) {
	first := rapid.IntRange(0, modelPages-1).Draw(t, "page")
	n := rapid.IntRange(1, modelPages-first).Draw(t, "pages")
	l := lease(w.nextNumber(), rapid.SampledFrom([]string{"r", "w", "wb", "wb"}).Draw(t, "mode"), first, n)
	sent := w.holderClock()
	w.now += time.Duration(rapid.IntRange(0, 50).Draw(t, "ms")) * time.Millisecond
	for _, o := range w.leases {
		inside := l.Address <= o.Address && o.Address+message.Addr(o.Size) <= l.Address+message.Addr(l.Size)
		apart := o.Address+message.Addr(o.Size) <= l.Address || l.Address+message.Addr(l.Size) <= o.Address
		if !inside && !apart {
			return
		}
	}
	w.expire(func(o activeLease) bool { return o.Address < l.Address || o.Address >= l.Address+message.Addr(l.Size) })
	w.leases = append(w.leases, activeLease{l, w.now})
	w.grants = append(w.grants, grant{l, sent})
}

func pick[E any](t *rapid.T, all []E, name string) int {
	if len(all) == 0 {
		t.Skip("none")
	}
	return rapid.IntRange(0, len(all)-1).Draw(t, name)
}

func cut[E any](all *[]E, i int) (e E) {
	e = (*all)[i]
	*all = append((*all)[:i:i], (*all)[i+1:]...)
	return e
}

func (w *model) granted(t *rapid.T) {
	i := pick(t, w.grants, "grant")
	g := w.grants[i]
	if rapid.IntRange(0, 3).Draw(t, "again later") > 0 {
		cut(&w.grants, i)
	}
	ok, lost := w.accept(g)
	w.forget(lost)
	if !ok {
		w.consents = append(w.consents, g.Token) // RELEASE
	}
}

// accept passes a grant to the cache, and forgets the buffered values of pages that the new lease did not inherit.
func (w *model) accept(g grant) (bool, []Range) {
	had := w.withToken(g.Token) != nil
	ok, lost := w.Granted(g.Lease, g.sent, w.holderClock())
	for p := range modelPages {
		h := w.companies[1].covering(uint64(p+1), uint64(p+1))
		if h != nil && h.lease.Token == g.Token && !had && h.pages[uint64(p+1)] == nil {
			for i := range cellsPerPage {
				delete(w.absorbed, p*cellsPerPage+i)
			}
		}
	}
	return ok, lost
}

// fetch fills pages synchronously.
func (w *model) fetch(a message.Addr, size uint64) {
	if f, ok := w.BeginFill(a, size); ok {
		x := pendingRead{Fill: f}
		w.serve(&x)
		w.EndFill(f, f.Address, x.bytes, []Extent{{Address: base, Size: modelPages * ps}})
	}
}

func (w *model) withToken(token uint64) *heldLease {
	for _, h := range w.companies[1].leases {
		if h.lease.Token == token {
			return h
		}
	}
	return nil
}

func (w *model) forget(lost []Range) {
	for _, x := range lost {
		for i := range w.committed {
			if x.Address <= cellAddr(i) && uint64(cellAddr(i)-x.Address) < x.Size {
				delete(w.absorbed, i)
				delete(w.owed, i)
			}
		}
	}
}

// flushed reports the outcome of a piece to the cache. If the piece's lease was already gone, only the piece's own values are
// lost, not those buffered in the same cells under a newer lease.
func (w *model) flushed(x *pendingWrite, outcome Outcome) {
	gone := x.piece.lease != nil && x.piece.lease.gone
	lost := w.Flushed(x.piece, outcome)
	if !gone {
		w.forget(lost)
		return
	}
	for k, v := range x.values {
		if i := x.cell + k; len(lost) > 0 && w.owed[i] == v {
			delete(w.owed, i)
			if w.absorbed[i] == v {
				delete(w.absorbed, i)
			}
		}
	}
}

func (w *model) send(pieces []DirtyRange) {
	for _, x := range pieces {
		for i := range w.committed { // find the first cell of the piece
			if x.Address <= cellAddr(i) && uint64(cellAddr(i)-x.Address) < uint64(len(x.Data)) {
				w.writes = append(w.writes, &pendingWrite{piece: x, token: x.Token, cell: i, values: []uint64{decode(x.Data[cellAddr(i)-x.Address:])}})
				if len(x.Data) != 8 {
					w.writes[len(w.writes)-1].values = nil
					for k := 0; k < len(x.Data); k += 8 {
						w.writes[len(w.writes)-1].values = append(w.writes[len(w.writes)-1].values, decode(x.Data[k:]))
					}
				}
				break
			}
		}
	}
}

// apply has the leader apply or fence a write.
func (w *model) apply(x *pendingWrite) {
	if x.applied {
		return
	}
	x.applied, x.outcome = true, Written
	for k := range x.values {
		if l := w.leaseAt(x.cell + k); l == nil || l.Token != x.token || l.Mode != "w" {
			x.outcome = Fenced
			return
		}
	}
	for k, v := range x.values {
		i := x.cell + k
		w.committed[i] = v
		if x.w != nil {
			delete(w.absorbed, i)
		}
		if w.owed[i] == v || x.w != nil {
			delete(w.owed, i)
		}
	}
}

func (w *model) answered(t *rapid.T, i int, x *pendingWrite) {
	if !x.applied && rapid.IntRange(0, 3).Draw(t, "refused") == 0 {
		x.applied, x.outcome = true, Refused
	}
	outcome := x.outcome
	if rapid.IntRange(0, 5).Draw(t, "unknown") == 0 {
		outcome = Unknown // if it has not been applied, it still may be
	} else if !x.applied {
		t.Skip("not yet")
	}
	if x.w == nil {
		w.flushed(x, outcome)
	} else {
		w.forget(w.End(x.w, outcome, encode(x.values)))
	}
	if x.applied {
		cut(&w.writes, i)
	} else {
		x.piece, x.w = DirtyRange{}, &Write{} // the cache no longer waits for the reply
	}
}

func (w *model) begin(t *rapid.T) {
	i := rapid.IntRange(0, len(w.committed)-1).Draw(t, "place")
	n := min(rapid.IntRange(1, 3).Draw(t, "places"), cellsPerPage-i%cellsPerPage)
	x, pieces, wait := w.Begin(cellAddr(i), uint64(8*n), w.holderClock())
	if x == nil || wait {
		return
	}
	w.send(pieces)
	sent := w.writes[len(w.writes)-len(pieces):]
	all := true
	for range pieces {
		p := sent[0]
		w.apply(p)
		w.flushed(p, p.outcome)
		all = all && p.outcome == Written
		cut(&w.writes, len(w.writes)-len(sent))
		sent = w.writes[len(w.writes)-len(sent)+1:]
	}
	if !all {
		w.forget(w.End(x, Refused, nil))
		return
	}
	m := &pendingWrite{w: x, token: x.Token, cell: i}
	for range n {
		m.values = append(m.values, w.nextNumber())
	}
	w.writes = append(w.writes, m)
}

func (w *model) absorb(t *rapid.T) {
	i := rapid.IntRange(0, len(w.committed)-1).Draw(t, "place")
	n := min(rapid.IntRange(1, 3).Draw(t, "places"), cellsPerPage-i%cellsPerPage)
	var values []uint64
	for range n {
		values = append(values, w.nextNumber())
	}
	if w.Buffer(cellAddr(i), none, encode(values), w.holderClock) == Buffered {
		for k, v := range values {
			w.absorbed[i+k], w.owed[i+k] = v, v
		}
	}
}

// read checks that every cache hit returns the current value.
func (w *model) read(t *rapid.T) {
	for i, want := range w.committed {
		if v, ok := w.absorbed[i]; ok {
			want = v
		}
		p := make([]byte, 8)
		if w.Read(cellAddr(i), none, p, w.holderClock) && decode(p) != want {
			t.Fatalf("cell %d reads as %d; want %d (committed: %d); the leader's lease is %+v", i, decode(p), want, w.committed[i], w.leaseAt(i))
		}
	}
}

func (w *model) serve(x *pendingRead) {
	x.bytes = make([]byte, x.Size)
	for i, v := range w.committed {
		if x.Address <= cellAddr(i) && uint64(cellAddr(i)-x.Address) < x.Size {
			copy(x.bytes[cellAddr(i)-x.Address:], encode([]uint64{v}))
		}
	}
}

func (w *model) actions() map[string]func(*rapid.T) {
	live := []Extent{{Address: base, Size: modelPages * ps}}
	return map[string]func(*rapid.T){
		"":    func(t *rapid.T) { w.checkInvariants(t) },
		"ask": w.ask,
		"take": func(t *rapid.T) { // the normal sequence, so that the other actions have state to work on
			w.ask(t)
			if i := len(w.grants) - 1; i >= 0 {
				g := cut(&w.grants, i)
				_, lost := w.accept(g)
				w.forget(lost)
				w.fetch(g.Address, g.Size)
			}
		},
		"bring": func(t *rapid.T) {
			l := w.leases[pick(t, w.leases, "lease")]
			w.fetch(l.Address, l.Size)
		},
		"grant":  w.granted,
		"begin":  w.begin,
		"absorb": w.absorb, "absorb more": w.absorb,
		"read": w.read,
		"revoke": func(t *rapid.T) {
			w.revokes = append(w.revokes, w.leases[pick(t, w.leases, "lease")].Lease)
		},
		"revoked": func(t *rapid.T) {
			i := pick(t, w.revokes, "revoke")
			l := w.revokes[i]
			w.send(w.Revoke(l))
			if w.Gone(l) { // otherwise the REVOKE is sent again
				cut(&w.revokes, i)
				w.consents = append(w.consents, l.Token)
			}
		},
		"release": func(t *rapid.T) {
			held := w.Held(w.holderClock())
			l := held[pick(t, held, "lease")]
			w.send(w.Release(l))
			w.revokes = append(w.revokes, l)
		},
		"consent": func(t *rapid.T) {
			token := cut(&w.consents, pick(t, w.consents, "consent"))
			w.expire(func(l activeLease) bool { return l.Token != token })
		},
		"tick": func(t *rapid.T) {
			w.now += time.Duration(rapid.SampledFrom([]int{1, 100, 2000, 9000, 12000}).Draw(t, "ms")) * time.Millisecond
		},
		"expire": func(t *rapid.T) {
			w.expire(func(l activeLease) bool { return w.now < l.since+l.length()*101/100 })
		},
		"holder expires": func(t *rapid.T) { w.send(w.Expire(w.holderClock())) },
		"foreign": func(t *rapid.T) {
			if i := rapid.IntRange(0, len(w.committed)-1).Draw(t, "place"); w.leaseAt(i) == nil {
				w.committed[i] = w.nextNumber()
				delete(w.absorbed, i)
			}
		},
		"want": func(t *rapid.T) {
			i := rapid.IntRange(0, modelPages-1).Draw(t, "page")
			n := rapid.IntRange(1, modelPages-i).Draw(t, "pages")
			if f, ok := w.BeginFill(addr(i, 0), uint64(n*ps)); ok {
				w.reads = append(w.reads, pendingRead{Fill: f})
			}
		},
		"serve": func(t *rapid.T) { w.serve(&w.reads[pick(t, w.reads, "read")]) },
		"filled": func(t *rapid.T) {
			i := pick(t, w.reads, "read")
			if w.reads[i].bytes == nil {
				w.serve(&w.reads[i])
			}
			x := cut(&w.reads, i)
			w.EndFill(x.Fill, x.Address, x.bytes, live)
		},
		"flush":      func(t *rapid.T) { w.send(w.FlushAll()) },
		"next flush": func(t *rapid.T) { w.send(w.NextFlush(w.holderClock())) },
		"apply":      func(t *rapid.T) { w.apply(w.writes[pick(t, w.writes, "write")]) },
		"answer": func(t *rapid.T) {
			i := pick(t, w.writes, "write")
			w.answered(t, i, w.writes[i])
		},
		"budget": func(t *rapid.T) {
			w.send(w.SetBudget(rapid.SampledFrom([]uint64{0, 10_000, 20_000, 1 << 20, 1 << 20}).Draw(t, "bytes")))
		},
	}
}

func (l activeLease) length() time.Duration { return time.Duration(l.LengthMS) * time.Millisecond }

// checkInvariants runs after every step.
func (w *model) checkInvariants(t *rapid.T) {
	if err := w.Check(); err != nil {
		t.Fatal(err)
	}
	for i := range w.committed { // buffered values are not visible once the lease is unusable
		n := uint64(i/cellsPerPage + 1)
		if w.companies[1].covering(n, n) == nil {
			delete(w.absorbed, i)
		}
	}
	w.read(t)
}

// Under any sequence of events, reads return current values and every lost byte is reported.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &model{Cache: New(1 << 20), absorbed: map[int]uint64{}, owed: map[int]uint64{}, now: time.Hour,
			drift: time.Duration(rapid.IntRange(-1, 1).Draw(t, "drift"))}
		for range 5 { // long sequences, because bugs need several messages to race
			t.Repeat(w.actions())
		}
		w.forget(w.Drop())
		for _, x := range w.writes {
			w.apply(x)
			if x.w == nil {
				w.flushed(x, x.outcome)
			}
		}
		if len(w.owed) > 0 {
			t.Fatalf("%s was absorbed, and neither written nor reported as lost", fmt.Sprint(w.owed))
		}
	})
}
