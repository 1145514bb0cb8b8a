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

// shownCalls is how many calls the finding about an object lists.
const shownCalls = 20

// content is what an object holds.
type content struct {
	value   uint64
	expires [2]int64 // as in Op
	unknown bool     // it may be anything, until a call shows or replaces it
}

// objectState is the state of an object.
type objectState struct {
	now      content
	saved    map[uint64]content // by snapshot; states share it
	restored int64              // the Call of the last Restore
	refused  int64              // the latest Call of a refusal that is Raced
}

// CheckObject checks the history of one object: a cell that starts at 0, whose values may expire, and that can be saved, restored
// and rolled back. It returns nil if the history is linearizable.
//
// A Swap of 0 for 0 whose outcome is unknown stands for a call that creates the object with a value that the cluster chooses.
func CheckObject(name string, ops []Op) *Finding {
	// Ruling out every order costs far more than finding one. So the first checks admit optional calls as soon as they get stuck.
	for _, patience := range []int{1 << 12, 1 << 18} {
		if f := (&orderSearch{patience: patience}).check(name, ops); f == nil || f.Check != Undecided {
			return f
		}
	}
	return new(orderSearch).check(name, ops)
}

func (s *orderSearch) check(name string, ops []Op) *Finding {
	expiring := anyExpires(ops) // if so, an unknown content may have a deadline
	s.apply = func(from objectState, o Op) []objectState { return from.apply(o, expiring) }
	// Each optional call multiplies the states of the search, and few have an effect that anyone sees. So the search begins without
	// them, and admits only those that explain a violation.
	admitted := slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return o.Optional })
	optional := slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return !o.Optional })
	for {
		result, at := s.run(admitted, Forever)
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
			f.Check, f.Text = Undecided, "the search was cut short, and so far "+f.Text
			return f
		}
		admitted = append(admitted, needed...)
	}
}

// explain divides optional calls into a few with which the history passes check at a time, and the rest. It tries each call alone,
// and then ever more of the latest ones. It gets the result without any of them, and returns that of the last check.
func explain(optional []Op, at int64, without porcupine.CheckResult, check func(more []Op) porcupine.CheckResult) (needed, rest []Op, result porcupine.CheckResult) {
	slices.SortStableFunc(optional, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	end := sort.Search(len(optional), func(i int) bool { return optional[i].Call > at })
	for i := end - 1; i >= 0; i-- {
		if o := optional[i]; check([]Op{o}) == porcupine.Ok {
			return []Op{o}, slices.Delete(optional, i, i+1), porcupine.Ok
		}
	}
	start := end
	for result = without; result != porcupine.Ok && start > 0; result = check(optional[start:end]) {
		start = max(0, start-2-(end-start)/2)
	}
	if result != porcupine.Ok {
		return nil, optional, result
	}
	needed, rest = slices.Clone(optional[start:end]), slices.Concat(optional[:start], optional[end:])
	for i := len(needed) - 1; i >= 0; i-- { // a call that never ends would burden all later checks
		if fewer := slices.Concat(needed[:i], needed[i+1:]); check(fewer) == porcupine.Ok {
			needed, rest = fewer, append(rest, needed[i])
		}
	}
	return needed, rest, porcupine.Ok
}

func byReturn(ops []Op) []Op {
	return slices.SortedStableFunc(slices.Values(ops), func(a, b Op) int { return cmp.Compare(a.Return, b.Return) })
}

// violation describes a history that stops being linearizable at a time. It lists the last calls until then, and the open ones.
func violation(name string, ops []Op, at int64) *Finding {
	ops = byReturn(ops)
	returned := sort.Search(len(ops), func(i int) bool { return ops[i].Return > at })
	shown := slices.DeleteFunc(ops[max(0, returned-shownCalls):], func(o Op) bool { return o.Call > at })
	return &Finding{Check: NotLinear, Key: name, At: at,
		Text: fmt.Sprintf("no order of the calls explains the one that returned at %s:\n%s", seconds(at), objectLines(shown))}
}

// until returns the history as it was known at a time.
func until(ops []Op, end int64) (known []Op) {
	for _, o := range ops {
		if o.Return > end {
			o.Unknown, o.Return = true, Forever
		}
		if o.Call <= end && !(o.Unknown && o.Do == Read) {
			known = append(known, o)
		}
	}
	return known
}

// apply is the sequential specification: it returns the states that a call can lead to if it takes effect.
func (s objectState) apply(o Op, expiring bool) (next []objectState) {
	if o.Raced && !o.Optional {
		s.refused = max(s.refused, o.Call)
	}
	if o.Before != 0 && s.restored == o.Before || o.Raced && s.refused < o.Call {
		return nil
	}
	switch o.Do {
	case Save, Restore:
		c, ok := s.now.save(o, expiring)
		if !ok {
			return nil
		}
		if o.Do == Restore {
			if s.now, s.restored = s.saved[o.Arg], o.Call; o.Reissues && s.now.value != 0 {
				s.now = content{unknown: true}
			}
		}
		if !o.Optional {
			saved := map[uint64]content{o.Old: c}
			maps.Copy(saved, s.saved)
			s.saved = saved
		}
	case Discard:
		s.now = content{unknown: true}
	default:
		for _, c := range s.now.during(o, expiring) {
			if c, ok := c.step(o); ok {
				next = append(next, objectState{c, s.saved, s.restored, s.refused})
			}
		}
		return next
	}
	return []objectState{s}
}

// save returns what a snapshot holds, and whether that is possible. It may hold a value that is overdue.
func (c content) save(o Op, expiring bool) (saved content, ok bool) {
	if o.Unknown {
		c, o.Unknown = content{unknown: true}, false
	}
	for _, c := range append([]content{c}, c.during(o, expiring)...) {
		if o.Blind || c.unknown && o.Torn != "" || !c.unknown && o.Torn == "" && c.value == o.Got {
			return c, true
		}
	}
	return c, false
}

// during returns what a call may have found.
func (c content) during(o Op, expiring bool) []content {
	if c.unknown && !o.Unknown && o.Torn == "" {
		if o.Swapped {
			c = content{value: o.Old}
		} else if !o.Blind && o.Do != Write {
			c = content{value: o.Got}
		}
		if expiring && !c.unknown && c.value != 0 {
			c.expires = [2]int64{1, Forever}
		}
		return []content{c}
	}
	switch {
	case c.expires[0] == 0 || o.Return < c.expires[0]:
		return []content{c}
	case o.Call > c.expires[1]:
		return []content{{}}
	}
	return []content{c, {}}
}

// step returns the content after a call, and whether the call's result is possible.
func (c content) step(o Op) (next content, ok bool) {
	switch {
	case o.Do == Write:
		return content{value: o.Arg, expires: o.Expires}, true
	case c.unknown:
		return c, true
	case o.Do == Swap && o.Unknown && o.Old == 0 && o.Arg == 0 && c.value == 0:
		return content{unknown: true}, true
	case (o.Do == Update || o.Do == Renew) && c.value == 0:
		return c, o.Unknown
	case o.Do == Update:
		return content{value: o.Arg, expires: c.expires}, true
	case o.Do == Renew:
		return content{value: c.value, expires: o.Expires}, true
	}
	if o.Blind {
		o.Got = c.value
	}
	next = c
	if next.value, ok = cellStep(c.value, o); o.Do == Swap && c.value == o.Old || o.Do == Add && c.value == 0 {
		next.expires = o.Expires
	}
	return next, ok
}

func objectLines(ops []Op) string { return Join(ops, "\n", ObjectLine) }

// ObjectLine describes a call for a finding.
func ObjectLine(o Op) string {
	text := map[Action]string{Read: "read", Write: fmt.Sprint("write ", o.Arg), Add: fmt.Sprint("add ", o.Arg),
		Update: fmt.Sprint("update to ", o.Arg), Renew: "renew",
		Swap: fmt.Sprint("swap ", o.Old, " for ", o.Arg), Save: fmt.Sprint("snapshot ", o.Old), Restore: fmt.Sprint("restore ", o.Arg, ", undo ", o.Old),
		Discard: "changes may be lost"}[o.Do]
	switch {
	case o.Unknown:
		text += " -> unknown"
	case o.Do == Swap:
		text += map[bool]string{true: " -> swapped", false: " -> not swapped"}[o.Swapped]
	case (o.Do == Read || o.Do == Add || o.Do == Save || o.Do == Restore) && !o.Blind:
		text += " -> " + cmp.Or(o.Torn, fmt.Sprint(o.Got))
	}
	return strings.TrimRight(fmt.Sprintf("%11s to %11s  %-42s %s", seconds(o.Call), seconds(o.Return), text, o.Via), " ")
}
