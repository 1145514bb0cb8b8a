package history

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Cells under write-back have their own search, because porcupine does not finish on some of their histories: an absorbed write can
// revert to many values, and a loss can happen anywhere in a long period. This search visits the calls and returns once, in order, and
// keeps a bounded set of the cases that are possible at each point (HISTORY16).
//
//	call:    one more call is in flight
//	return:  each case in which the call has not taken effect is extended by every legal order of calls in flight that
//	         ends with it. Cases without such an order are dropped. If none remains, the history is illegal
//
// The search is complete, because in a legal order a call is preceded only by calls that began before it returned. It is fast because
// resolve keeps writes with an unknown outcome from staying in flight.
const (
	maxCases     = 1 << 13 // cases kept at once, and explored for one return
	maxMemoBytes = 1 << 20 // bytes of states remembered
	maxInFlight  = 64      // calls in flight; a case has one bit for each
)

// situation is one case: the calls in flight that have taken effect, and the resulting state.
type situation struct {
	happened uint64
	state    int // index into search.states
}

// search is the state of the search through one history.
type search struct {
	ops    []Op
	slots  [maxInFlight]int // the calls in flight; -1 marks a free slot
	cases  map[situation]bool
	states []backState
	known  map[string]int // the index of each state
	bytes  int            // of known
	steps  map[step]int   // memoized transitions; -1 if illegal
}

// step is a call applied to a state.
type step struct{ state, op int }

// searchLosses checks the calls, sorted by Call, to a cell whose writes may be lost. If the verdict is Unknown, why names the limit
// that was exceeded, unless that was time.
func searchLosses(ops []Op, deadline time.Time) (verdict porcupine.CheckResult, why string) {
	s := &search{ops: resolve(ops), cases: map[situation]bool{}}
	for i := range s.slots {
		s.slots[i] = -1
	}
	s.forget()
	s.cases[situation{state: s.number(always(0))}] = true
	for _, e := range edges(s.ops) {
		o := s.ops[e.op]
		switch {
		case !e.end:
			free := slices.Index(s.slots[:], -1)
			if free < 0 {
				return porcupine.Unknown, fmt.Sprintf("more than %d calls were in flight at %s", maxInFlight, seconds(o.Call))
			}
			s.slots[free] = e.op
			continue
		case time.Now().After(deadline):
			return porcupine.Unknown, ""
		case !s.end(slices.Index(s.slots[:], e.op)):
			return porcupine.Unknown, fmt.Sprintf("at %s, more than %d states were possible", seconds(o.Return), maxCases)
		}
		if len(s.cases) == 0 {
			return porcupine.Illegal, ""
		}
		if s.bytes > maxMemoBytes {
			s.forget()
		}
	}
	return porcupine.Ok, ""
}

// edge is a call, or the return of one.
type edge struct {
	at  int64
	end bool
	op  int
}

// edges returns all calls and returns in time order. At equal stamps, which only losses have, a call precedes a return.
func edges(ops []Op) []edge {
	var all []edge
	for i, o := range ops {
		all = append(all, edge{o.Call, false, i})
		if o.Return != Forever {
			all = append(all, edge{o.Return, true, i})
		}
	}
	slices.SortStableFunc(all, func(a, b edge) int {
		if a.at != b.at || a.end == b.end {
			return cmp.Compare(a.at, b.at)
		}
		if b.end {
			return -1
		}
		return 1
	})
	return all
}

// end processes the return of the call in a slot. It returns false if there are too many cases.
func (s *search) end(slot int) bool {
	bit, may := uint64(1)<<slot, optional(s.ops[s.slots[slot]])
	next := map[situation]bool{}
	seen := map[situation]bool{}
	var todo []situation
	reach := func(c situation) {
		c = s.settle(c)
		switch {
		case c.happened&bit != 0:
			next[situation{c.happened &^ bit, c.state}] = true
		case !seen[c]:
			seen[c] = true
			todo = append(todo, c)
		}
	}
	for c := range s.cases {
		if may && c.happened&bit == 0 {
			next[c] = true // and it never happens
		}
		reach(c)
	}
	for len(todo) > 0 {
		c := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for i, op := range s.slots {
			if op < 0 || c.happened&(1<<i) != 0 {
				continue
			}
			to := s.step(c.state, op)
			if to < 0 || to == c.state && optional(s.ops[op]) {
				continue // illegal, or optional and without effect
			}
			if reach(situation{c.happened | 1<<i, to}); len(seen)+len(next) > maxCases {
				return false
			}
		}
	}
	s.slots[slot], s.cases = -1, next
	return true
}

// settle applies the calls in flight that leave the state unchanged, since doing so early excludes no later order.
func (s *search) settle(c situation) situation {
	for i, op := range s.slots {
		if op >= 0 && c.happened&(1<<i) == 0 && !s.ops[op].Changes() && s.ops[op].Do != Loss && s.step(c.state, op) == c.state {
			c.happened |= 1 << i
		}
	}
	return c
}

// optional reports whether a call may never take effect.
func optional(o Op) bool { return o.Do == Loss && !o.Sure || o.Unknown && o.Return == Forever }

// step returns the index of the state after a call, or -1 if the call is illegal.
func (s *search) step(state, op int) int {
	to, known := s.steps[step{state, op}]
	if !known {
		to = -1
		if next, ok := backStep(s.states[state], s.ops[op]); ok {
			to = s.number(next)
		}
		s.steps[step{state, op}] = to
	}
	return to
}

// number returns the index of a state, and adds the state if it is new.
func (s *search) number(b backState) int {
	key := string(b.appendTo(nil))
	n, known := s.known[key]
	if !known {
		n = len(s.states)
		s.known[key] = n
		s.states = append(s.states, b)
		s.bytes += len(key)
	}
	return n
}

// forget discards all states that no current case uses.
func (s *search) forget() {
	states, cases := s.states, s.cases
	s.states, s.known, s.bytes, s.steps, s.cases = nil, map[string]int{}, 0, map[step]int{}, map[situation]bool{}
	for c := range cases {
		s.cases[situation{c.happened, s.number(states[c.state])}] = true
	}
}

// appendTo appends a canonical encoding of the state.
func (s backState) appendTo(b []byte) []byte {
	holder := uint64(0)
	if s.pending() {
		holder = uint64(s.holder) + 1
	}
	b = binary.LittleEndian.AppendUint64(b, holder)
	for _, k := range s.parts {
		b = binary.LittleEndian.AppendUint64(b, uint64(len(k.base)))
		for _, v := range k.base {
			b = binary.LittleEndian.AppendUint64(b, v)
		}
		if k.pending {
			b = binary.LittleEndian.AppendUint64(b, k.last)
		}
	}
	return b
}
