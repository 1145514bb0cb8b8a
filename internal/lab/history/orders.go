package history

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"
)

// This file searches for a legal order of the calls to one object. The calls are numbered in the order of their returns. The
// search builds the order from the front. Each of its nodes is a prefix: the state after some calls, together with the calls
// that could come next, which are called open. The due call is the one that returns first among those not yet in the order. A call
// is open if it began before the due call returned, since real time forbids any other to come next. For example:
//
//	call 0   |-------|
//	call 1       |--------|
//	call 2              |-----|
//
// At first, call 0 is due, and calls 0 and 1 are open. Once call 0 is in the order, call 1 is due, and call 2 becomes open.
//
// run takes a prefix from a stack, extend adds each open call to it in turn, and push puts the results on the stack. A prefix is
// skipped if a known one covers it, that is, allows every continuation that it allows. The search succeeds when no call is due.

// The check of an object limits its work and not its time, so the verdict is the same on a busy machine and on a virtual clock.
const (
	maxSteps    = 1 << 26 // calls applied and prefixes compared, in all searches of one check
	maxPrefixes = 1 << 19 // that one search remembers
)

// prefix is one node of the search: the state after a legal order of some calls, and the calls that could come next.
type prefix struct {
	objectState       // the content (now), the snapshots (saved), and two stamps that constrain the order (restored, refused)
	due         int   // the first call that has not taken effect; all earlier ones have, or never will
	open        []int // the calls that began before call due returned, and have not taken effect; ascending, so due is the first
}

// prefixKey groups the prefixes that push must compare. One prefix can cover another only if their keys are equal.
type prefixKey struct {
	now      content
	due      int
	required int // a hash of the open calls that are not optional
}

// orderSearch is a depth-first search for a legal order, with just-in-time linearization (Lowe, 2017). Unlike porcupine, it skips a
// prefix that differs from a known one only by having used up more optional calls, or only in snapshots that no later call
// restores. Otherwise each snapshot and each optional call would multiply the work for the rest of the history.
type orderSearch struct {
	// apply is the specification: it returns the states that a call can lead to.
	apply func(objectState, Op) []objectState
	// passive selects calls such as reads. If such a call is legal now and leaves the content unchanged, the search applies it
	// at once and tries no alternative, because postponing it cannot help. passive may be nil.
	passive func(Op) bool

	deadline time.Time // zero for none
	patience int       // steps without progress after which a run gives up; 0 for no limit
	steps    int       // the work done so far in all runs, in the units of maxSteps

	// The state of the current run.
	ops      []Op                   // sorted by Return
	begin    [][]int                // begin[i] lists the calls that become open when call i becomes due
	class    []int                  // equal for interchangeable calls, of which it is enough to try the one that returns first
	restores []int                  // the calls that restore a snapshot
	seen     map[prefixKey][]prefix // every prefix that was pushed
	stack    []prefix               // those that are not extended yet
}

// run checks the calls that returned by the stamp end. If the result is not Ok, at is the stamp of the first return that no
// order has explained.
func (s *orderSearch) run(ops []Op, end int64) (result porcupine.CheckResult, at int64) {
	ops = byReturn(ops)
	s.ops = ops
	s.begin = make([][]int, len(ops)+1)
	s.seen = map[prefixKey][]prefix{}
	s.class = classify(ops)
	s.restores = nil
	s.stack = nil

	// Fill s.begin and s.restores. A call o becomes open as soon as the due call is one that returns after o has begun. At the
	// latest, that is o itself.
	for i, o := range ops {
		first := sort.Search(i, func(j int) bool { return ops[j].Return >= o.Call })
		s.begin[first] = append(s.begin[first], i)
		if o.Do == Restore {
			s.restores = append(s.restores, i)
		}
	}

	s.push(prefix{open: s.begin[0]})
	progress := s.steps // the step count when the search last reached a later return
	for visited := 0; len(s.stack) > 0; visited++ {
		p := s.stack[len(s.stack)-1]
		if p.due == len(ops) || ops[p.due].Return > end {
			return porcupine.Ok, end
		}
		if ops[p.due].Return > at {
			at = ops[p.due].Return
			progress = s.steps
		}

		stuck := s.patience > 0 && s.steps-progress > s.patience
		tooLarge := s.steps > maxSteps || visited+len(s.stack) > maxPrefixes
		if stuck || tooLarge || s.late() {
			return porcupine.Unknown, at
		}

		s.stack = s.stack[:len(s.stack)-1]
		s.extend(p)
	}
	return porcupine.Illegal, at
}

// classify numbers the calls so that interchangeable ones have the same number. Those are equal neighbors, and deletions
// (writes of 0) that differ only in their times and route. The latter matters because many deletions of one object pile up
// in a long outage.
func classify(ops []Op) []int {
	class := make([]int, len(ops))
	deletions := map[Op]int{}
	for i, o := range ops {
		class[i] = i + 1
		switch {
		case o.Do == Write && o.Arg == 0 && !o.Raced: // clear the fields that may differ, to use the call as a map key
			o.Call = 0
			o.Return = 0
			o.Via = ""
			deletions[o] = cmp.Or(deletions[o], class[i])
			class[i] = deletions[o]
		case i > 0 && o == ops[i-1]:
			class[i] = class[i-1]
		}
	}
	return class
}

// late reports whether the search has passed its deadline.
func (s *orderSearch) late() bool { return !s.deadline.IsZero() && time.Now().After(s.deadline) }

// extend pushes the prefixes that have one more call than p, with the most likely one on top.
func (s *orderSearch) extend(p prefix) {
	// If a passive call is possible now, it is the only extension.
	unchanged := func(next objectState) bool { return next.now == p.now }
	for i, n := range p.open {
		passive := s.passive != nil && s.passive(s.ops[n])
		if passive && slices.ContainsFunc(s.apply(p.objectState, s.ops[n]), unchanged) {
			s.push(prefix{p.objectState, p.due, slices.Concat(p.open[:i], p.open[i+1:])}) // p without the open call i
			return
		}
	}

	// Otherwise try each open call. Going backward leaves the one that returns first on top of the stack.
	for i, n := range slices.Backward(p.open) {
		sameClass := func(earlier int) bool { return s.class[earlier] == s.class[n] }
		if slices.ContainsFunc(p.open[:i], sameClass) {
			continue
		}
		s.steps++
		for _, state := range s.apply(p.objectState, s.ops[n]) {
			if len(s.restores) == 0 {
				state.saved = nil // no call restores a snapshot, and each further snapshot would copy the map
			}
			s.push(prefix{state, p.due, slices.Concat(p.open[:i], p.open[i+1:])})
		}
	}

	// An optional call that is due may also never take effect.
	if s.ops[p.due].Optional {
		s.push(prefix{p.objectState, p.due, p.open[1:]})
	}
}

// push advances p.due to the first call that has not taken effect, and opens the calls that have begun by then. It adds p to the
// stack unless a known prefix covers it.
func (s *orderSearch) push(p prefix) {
	for p.due < len(s.ops) && !slices.Contains(p.open, p.due) {
		p.due++
		p.open = slices.Concat(p.open, s.begin[p.due])
		slices.Sort(p.open)
	}

	key := prefixKey{now: p.now, due: p.due}
	for _, n := range p.open {
		if !s.ops[n].Optional {
			key.required = key.required*1021 + n
		}
	}

	coversP := func(known prefix) bool { return s.covers(known, p) }
	if !slices.ContainsFunc(s.seen[key], coversP) {
		s.seen[key] = append(s.seen[key], p)
		s.stack = append(s.stack, p)
	}
}

// covers reports whether every order that can follow q can also follow p. Their keys are equal.
func (s *orderSearch) covers(p, q prefix) bool {
	s.steps++

	// p must have all of q's open calls, and any others must be optional. Both lists are ascending, so one pass compares them.
	for _, n := range p.open {
		if len(q.open) > 0 && q.open[0] == n {
			q.open = q.open[1:]
		} else if !s.ops[n].Optional {
			return false
		}
	}
	if len(q.open) > 0 || p.restored != q.restored || p.refused != q.refused {
		return false
	}

	// They must agree on every snapshot that is still to be restored.
	differs := func(n int) bool { // a restore's Arg is the number of its snapshot
		return n >= p.due && p.saved[s.ops[n].Arg] != q.saved[s.ops[n].Arg]
	}
	return !slices.ContainsFunc(s.restores, differs)
}
