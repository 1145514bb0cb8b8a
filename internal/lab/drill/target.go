package drill

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file has the targets, on which the workers make their calls. The checker searches each target's history for a legal order,
// so no history may grow too long or have too many writes of unknown outcome. The hot targets, which all workers share, are
// therefore replaced from time to time:
//
//	created by a worker ──put──▶ hot, in a slot of the keyPool ──done──▶ retired ──oldest──▶ removed from the pool
//
// The targets that are still in the pool at the end get the final reads. A private target is not in the pool.

// shape is the type of a target, which determines the calls made to it.
type shape uint8

const (
	word     shape = iota // 8 bytes: read, write, swap, add
	counter               // 8 bytes: read, add 1
	span                  // bytes that cross a page boundary, to detect torn writes: read, write
	register              // read, write
)

const (
	spanSize = 64 // bytes, half of them in each page
	// Some register values are padded to this size, because values over 16 KiB take a different path.
	largeValue    = 20 << 10
	maxOpenWrites = 3   // writes in flight or with an unknown outcome, per key; each doubles the checker's search
	maxKeyCalls   = 800 // calls to a key before it is retired
)

// target is a key that clients operate on for a while: a register, or a cell (a range of bytes in the heap).
type target struct {
	shape  shape
	key    history.Key        // its name in the history
	block  message.Allocation // the allocation that holds the cell; zero for a register
	addr   message.Addr       // of the cell
	mapped bool               // the cell is in shared memory
	seen   atomic.Uint64      // the value that a client saw last, which the next swap expects

	visitors sync.WaitGroup // other clients that are reading this private target
	leased   time.Time      // when the owning client's lease on a private target expires

	// Guarded by keyPool.mu. For a private target, only its client accesses them.
	ops     int // calls so far
	open    int // calls in flight that may write
	unknown int // writes with an unknown outcome
}

// width returns the size of a cell in bytes.
func (t *target) width() int {
	if t.shape == span {
		return spanSize
	}
	return 8
}

// newCell places a cell in a new allocation: a word at its start, or a span across a page boundary.
func newCell(s shape, number uint64, a message.Allocation) *target {
	t := &target{
		shape: s,
		key:   history.Key{Space: history.Cells, ID: number},
		block: a,
		addr:  (a.Address + 7) &^ 7, // the first aligned word
	}
	if s == span {
		// Find the first page boundary that has half a span of the allocation before it.
		edge := (a.Address + spanSize/2 + message.PageSize - 1) / message.PageSize * message.PageSize
		t.addr = edge - spanSize/2
	}
	return t
}

// minCellBlock is the smallest allocation that newCell can place a cell in.
const minCellBlock = message.PageSize + 2*spanSize

// fill repeats v over all of p.
func fill(p []byte, v uint64) {
	for i := 0; i+8 <= len(p); i += 8 {
		binary.LittleEndian.PutUint64(p[i:], v)
	}
}

// decodeCell stores the value of a cell's bytes in o.Got. Every write fills a cell with one value, so a cell whose words differ
// is torn, and o.Torn then describes it.
func decodeCell(o *history.Op, p []byte) {
	o.Got, o.Torn = decode(p)
	if o.Torn != "" && len(p) == spanSize {
		// The cell is torn. It is "split" if each page's half has one value, which write-back may explain.
		half := len(p) / 2
		_, headTorn := decode(p[:half])
		tail, tailTorn := decode(p[half:])
		o.Tail = tail
		o.Split = headTorn == "" && tailTorn == ""
	}
}

// decode returns the value that fill wrote to p. If the words of p differ, torn describes them.
func decode(p []byte) (v uint64, torn string) {
	v = binary.LittleEndian.Uint64(p)
	for i := 8; i+8 <= len(p); i += 8 {
		if w := binary.LittleEndian.Uint64(p[i:]); w != v {
			return v, fmt.Sprintf("%s in bytes 0 to 7 and %s in bytes %d to %d",
				history.FormatValue(v), history.FormatValue(w), i, i+7)
		}
	}
	return v, ""
}

// registerValue encodes v as a register's value, padded to size.
func registerValue(v uint64, size int) []byte {
	text := strconv.FormatUint(v, 10)
	return []byte(text + strings.Repeat(".", max(0, size-len(text))))
}

// decodeRegister reverses registerValue. If registerValue cannot have produced p, torn describes it.
func decodeRegister(p []byte) (v uint64, torn string) {
	text := strings.TrimRight(string(p), ".")
	v, err := strconv.ParseUint(text, 10, 64)
	validPadding := len(p) == len(text) || len(p) == largeValue
	if err != nil || !validPadding {
		return 0, fmt.Sprintf("%d bytes starting with %s", len(p), message.Quote(string(p[:min(len(p), 40)])))
	}
	return v, ""
}

// keyPool holds the few hot targets that all clients share, and the retired ones. A hot target is retired, and its slot gets a
// new one, before its history becomes too long or too uncertain for the checker.
type keyPool struct {
	mu      sync.Mutex
	slots   []slot
	retired []*target
}

// slot holds one hot target of a given shape. It is empty until a client creates the target.
type slot struct {
	shape  shape
	t      *target
	making bool // a client is creating the target
}

func newKeyPool() *keyPool {
	r := &keyPool{}
	for _, s := range []shape{word, word, counter, span, span, register, register, register} {
		r.slots = append(r.slots, slot{shape: s})
	}
	return r
}

// pick begins a use of the target in slot i, which the caller must end with done. If the target has too many open writes,
// readOnly is set and the caller may only read. If the slot is empty, t is nil; create is then set for exactly one caller, which
// must create a target and pass it to put.
func (r *keyPool) pick(i int) (t *target, readOnly, create bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.slots[i]
	if s.t == nil {
		create = !s.making
		s.making = true
		return nil, false, create
	}

	s.t.ops++
	readOnly = s.t.open+s.t.unknown >= maxOpenWrites
	if !readOnly {
		s.t.open++
	}
	return s.t, readOnly, false
}

// put fills a slot. If t is nil, the next caller of pick tries again.
func (r *keyPool) put(i int, t *target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slots[i].t = t
	r.slots[i].making = false
}

// done ends the use that pick began. unknown says that it was a write with an unknown outcome. done retires a target that has
// had too many calls or unknown outcomes.
func (r *keyPool) done(i int, t *target, readOnly, unknown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !readOnly {
		t.open--
	}
	if unknown {
		t.unknown++
	}

	exhausted := t.ops >= maxKeyCalls || t.unknown >= maxOpenWrites
	if r.slots[i].t == t && exhausted {
		r.slots[i].t = nil
		r.retired = append(r.retired, t)
	}
}

// oldest removes and returns the oldest retired target, if there are more than maxRetired and it has no write in flight.
func (r *keyPool) oldest() *target {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.retired) <= maxRetired || r.retired[0].open > 0 {
		return nil
	}
	t := r.retired[0]
	r.retired = r.retired[1:]
	return t
}

// maxRetired is how many targets, besides the hot ones, are kept for the final reads.
const maxRetired = 256

// all returns every remaining target. The clients must have stopped.
func (r *keyPool) all() []*target {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := append([]*target(nil), r.retired...)
	for _, s := range r.slots {
		if s.t != nil {
			out = append(out, s.t)
		}
	}
	return out
}
