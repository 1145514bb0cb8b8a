package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/anishathalye/porcupine"
)

// This file checks the objects of package workload, such as a table key or a lock. Unlike a plain cell, an object's value can
// expire, be saved in a snapshot, be restored, or become arbitrary after a loss. So one call can lead to several states. The
// specification is objectState.apply, and orderSearch (orders.go) searches for a legal order. The value 0 means that the object
// is empty. A call is Blind if its reply does not show the object's value, and Optional if it may never take effect.
//
// The check has three layers:
//
//	CheckObject        makes up to three attempts, each with more patience than the last
//	orderSearch.check  searches without the optional calls, and after each failure admits those that explain finds
//	objectState.apply  applies one call: content.during lists what the call may have found, given that values expire, and
//	                   content.step applies the call to each of those contents

// shownCalls is how many calls the finding about an object lists.
const shownCalls = 20

// content is what an object holds.
type content struct {
	value   uint64
	expires [2]int64 // the earliest and the latest stamp at which the value expires; zero for never
	unknown bool     // it may be anything, until a call shows or replaces it
}

// objectState is the state of an object.
type objectState struct {
	now      content            // what the object holds at this point of the order
	saved    map[uint64]content // by snapshot number; states share the map, so it is copied before a change
	restored int64              // the Call stamp of the last Restore, for Op.Before
	refused  int64              // the latest Call stamp of a refused call that is marked Raced; see apply
}

// CheckObject checks the history of one object: a cell that starts at 0, whose values may expire, and that can be saved, restored
// and rolled back. It returns nil if the history is linearizable.
//
// A Swap of 0 for 0 whose outcome is unknown stands for a call that creates the object with a value that the cluster chooses.
func CheckObject(name string, ops []Op) *Finding {
	// Ruling out every order costs far more than finding one. So the first two attempts give up on a search that has made no
	// progress for patience steps, and go straight on to admit optional calls. The last attempt has no such limit.
	for _, patience := range []int{1 << 12, 1 << 18} {
		search := &orderSearch{patience: patience}
		f := search.check(name, ops)
		if f == nil || f.Check != Undecided {
			return f
		}
	}
	return new(orderSearch).check(name, ops)
}

// check makes one attempt of CheckObject.
func (s *orderSearch) check(name string, ops []Op) *Finding {
	expiring := anyExpires(ops) // if so, an unknown content may have a deadline
	s.apply = func(from objectState, o Op) []objectState { return from.apply(o, expiring) }

	// Each optional call multiplies the states of the search, and few have an effect that anyone sees. So the search begins without
	// them, and admits only those that explain a violation.
	admitted := slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return o.Optional })
	optional := slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return !o.Optional })
	for {
		result, at := s.run(admitted, Forever) // after a failure, at is the return of the first call that no order explains
		if result == porcupine.Ok {
			return nil
		}

		var needed []Op
		needed, optional, result = explain(optional, at, result, func(more []Op) porcupine.CheckResult {
			result, _ := s.run(slices.Concat(admitted, more), at)
			return result
		})

		switch result {
		case porcupine.Illegal:
			return violation(name, ops, at)
		case porcupine.Unknown:
			f := violation(name, ops, at)
			f.Check = Undecided
			f.Text = "the search was cut short, and so far " + f.Text
			return f
		}
		admitted = append(admitted, needed...)
	}
}

// explain looks for a few optional calls that make the history legal up to the stamp at. It returns them as needed, and the
// other optional calls as rest. check tests the history with the given calls added; without is its result with none added.
// explain first tries each call alone, and then growing sets of the latest ones. result is Ok if it succeeded, and otherwise the
// result of the last check.
func explain(
	optional []Op, at int64, without porcupine.CheckResult, check func(more []Op) porcupine.CheckResult,
) (needed, rest []Op, result porcupine.CheckResult) {
	slices.SortStableFunc(optional, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	end := sort.Search(len(optional), func(i int) bool { return optional[i].Call > at }) // later calls cannot help

	for i := end - 1; i >= 0; i-- {
		o := optional[i]
		if check([]Op{o}) == porcupine.Ok {
			return []Op{o}, slices.Delete(optional, i, i+1), porcupine.Ok
		}
	}

	// No single call is enough. Each round adds half as many calls again, plus two.
	start := end
	result = without
	for result != porcupine.Ok && start > 0 {
		start = max(0, start-2-(end-start)/2)
		result = check(optional[start:end])
	}
	if result != porcupine.Ok {
		return nil, optional, result
	}

	// Remove the calls that are not needed, because one that never ends would slow down all later checks.
	needed = slices.Clone(optional[start:end])
	rest = slices.Concat(optional[:start], optional[end:])
	for i := len(needed) - 1; i >= 0; i-- {
		fewer := slices.Concat(needed[:i], needed[i+1:])
		if check(fewer) == porcupine.Ok {
			rest = append(rest, needed[i])
			needed = fewer
		}
	}
	return needed, rest, porcupine.Ok
}

// byReturn returns a copy of ops, sorted by Return.
func byReturn(ops []Op) []Op {
	return slices.SortedStableFunc(slices.Values(ops), func(a, b Op) int { return cmp.Compare(a.Return, b.Return) })
}

// violation describes a history that stops being linearizable at a time. It lists the last calls until then, and the open ones.
func violation(name string, ops []Op, at int64) *Finding {
	ops = byReturn(ops)
	returned := sort.Search(len(ops), func(i int) bool { return ops[i].Return > at })
	shown := slices.DeleteFunc(ops[max(0, returned-shownCalls):], func(o Op) bool { return o.Call > at })
	return &Finding{
		Check: NotLinear,
		Key:   name,
		At:    at,
		Text:  fmt.Sprintf("no order of the calls explains the one that returned at %s:\n%s", seconds(at), objectLines(shown)),
	}
}

// until returns the history as it was known at the stamp end. Calls that were in flight then have an unknown outcome.
func until(ops []Op, end int64) (known []Op) {
	for _, o := range ops {
		if o.Return > end {
			o.Unknown = true
			o.Return = Forever
		}
		unansweredRead := o.Unknown && o.Do == Read
		if o.Call <= end && !unansweredRead {
			known = append(known, o)
		}
	}
	return known
}

// apply is the sequential specification: it returns the states that a call can lead to if it takes effect, or none if its result
// is impossible. expiring says whether any value in the history has an expiry time.
func (s objectState) apply(o Op, expiring bool) (next []objectState) {
	// Enforce two constraints on the order. Raced marks a refused lock request and an optional earlier attempt of it, which have the
	// same Call stamp; the attempt can take effect only after the refusal. Before names a restore that the call must precede.
	if o.Raced && !o.Optional {
		s.refused = max(s.refused, o.Call)
	}
	tooLate := o.Before != 0 && s.restored == o.Before
	tooEarly := o.Raced && s.refused < o.Call
	if tooLate || tooEarly {
		return nil
	}

	switch o.Do {
	case Save, Restore: // both save the content as snapshot o.Old, and a Restore then loads snapshot o.Arg
		c, ok := s.now.save(o, expiring)
		if !ok {
			return nil
		}
		if o.Do == Restore {
			held := c.unknown || c.value != 0
			s.now = s.saved[o.Arg]
			s.restored = o.Call
			if o.Reissues && (held || s.now.value != 0) { // a lock that is held in either state gets a new token
				s.now = content{unknown: true}
			}
		}
		if !o.Optional { // an optional one is a repeat of a restore, which does not define the undo snapshot
			saved := map[uint64]content{o.Old: c}
			maps.Copy(saved, s.saved) // an existing snapshot of the same number stays
			s.saved = saved
		}
	case Discard: // changes may have been lost
		s.now = content{unknown: true}
	default:
		for _, c := range s.now.during(o, expiring) {
			if c, ok := c.step(o); ok {
				next = append(next, objectState{now: c, saved: s.saved, restored: s.restored, refused: s.refused})
			}
		}
		return next
	}
	return []objectState{s}
}

// save returns the content that snapshot call o stores, and whether the value that o reports is possible. A snapshot may hold a
// value that should have expired.
func (c content) save(o Op, expiring bool) (saved content, ok bool) {
	if o.Unknown { // for a snapshot, this means that it may hold anything
		c = content{unknown: true}
		// The snapshot was taken all the same. Clearing the flag lets during, below, take the value from o.Got.
		o.Unknown = false
	}

	// Try the content as it is, and then as an ordinary call may have found it. Torn marks a value that no client has written.
	for _, c := range append([]content{c}, c.during(o, expiring)...) {
		bothArbitrary := c.unknown && o.Torn != ""
		sameValue := !c.unknown && o.Torn == "" && c.value == o.Got
		if o.Blind || bothArbitrary || sameValue {
			return c, true
		}
	}
	return c, false
}

// during returns the contents that a call may have found, given that the value may have expired by then. An expired value leaves
// the zero content, written {} below.
func (c content) during(o Op, expiring bool) []content {
	// The reply of an answered call may reveal an unknown value, but not when it expires.
	if c.unknown && !o.Unknown && o.Torn == "" {
		if o.Swapped {
			c = content{value: o.Old}
		} else if !o.Blind && o.Do != Write {
			c = content{value: o.Got}
		}
		if expiring && !c.unknown && c.value != 0 {
			c.expires = [2]int64{1, Forever} // it may expire at any time
		}
		return []content{c}
	}

	switch {
	case c.expires[0] == 0 || o.Return < c.expires[0]: // certainly not expired
		return []content{c}
	case o.Call > c.expires[1]: // certainly expired
		return []content{{}}
	}
	return []content{c, {}}
}

// step returns the content after a call, and whether the call's result is possible.
func (c content) step(o Op) (next content, ok bool) {
	createsAnyValue := o.Do == Swap && o.Unknown && o.Old == 0 && o.Arg == 0 // see CheckObject
	// The first matching case applies: a Write replaces even an unknown content, whereas any other call leaves it unknown.
	switch {
	case o.Do == Write:
		return content{value: o.Arg, expires: o.Expires}, true
	case c.unknown:
		return c, true
	case createsAnyValue && c.value == 0:
		return content{unknown: true}, true
	case (o.Do == Update || o.Do == Renew) && c.value == 0:
		return c, o.Unknown // these need an existing value, so they cannot have succeeded
	case o.Do == Update:
		return content{value: o.Arg, expires: c.expires}, true
	case o.Do == Renew:
		return content{value: c.value, expires: o.Expires}, true
	}

	if o.Blind {
		o.Got = c.value // the reply showed no value, so let cellStep accept the current one
	}
	next = c
	next.value, ok = cellStep(c.value, o)

	// A successful swap sets the expiry, and so does an addition that creates the object. Other calls keep it.
	replaced := o.Do == Swap && c.value == o.Old
	created := o.Do == Add && c.value == 0
	if replaced || created {
		next.expires = o.Expires
	}
	return next, ok
}

func objectLines(ops []Op) string { return Join(ops, "\n", ObjectLine) }

// ObjectLine describes a call for a finding.
func ObjectLine(o Op) string {
	text := objectCall(o)
	reportsValue := o.Do == Read || o.Do == Add || o.Do == Save || o.Do == Restore
	switch {
	case o.Unknown:
		text += " -> unknown"
	case o.Do == Swap && o.Swapped:
		text += " -> swapped"
	case o.Do == Swap:
		text += " -> not swapped"
	case reportsValue && !o.Blind:
		text += " -> " + cmp.Or(o.Torn, fmt.Sprint(o.Got))
	}

	line := fmt.Sprintf("%11s to %11s  %-42s %s", seconds(o.Call), seconds(o.Return), text, o.Via)
	return strings.TrimRight(line, " ")
}

// objectCall describes a call without its result.
func objectCall(o Op) string {
	switch o.Do {
	case Read:
		return "read"
	case Write:
		return fmt.Sprint("write ", o.Arg)
	case Add:
		return fmt.Sprint("add ", o.Arg)
	case Update:
		return fmt.Sprint("update to ", o.Arg)
	case Renew:
		return "renew"
	case Swap:
		return fmt.Sprint("swap ", o.Old, " for ", o.Arg)
	case Save:
		return fmt.Sprint("snapshot ", o.Old)
	case Restore:
		return fmt.Sprint("restore ", o.Arg, ", undo ", o.Old)
	case Discard:
		return "changes may be lost"
	}
	return ""
}
