package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"dmalloc/internal/lab/history"
)

// opKind is the kind of an operation on a word, counter or register.
type opKind uint8

const (
	opRead opKind = iota
	opWrite
	opSwap // compare-and-swap
	opAdd
	opRevert // the word reverts to its value in the log, because a cached write was lost
)

// record is one operation in the history, with its arguments, result and times. An operation with an unknown outcome never returns:
// it may take effect at any time after its call, or not at all.
type record struct {
	about     string // the word, counter or register
	kind      opKind
	old       uint64 // the value that a swap expects
	in        uint64 // the value written or added
	out       uint64 // the value read; for swaps and adds, the previous value
	swapped   bool   // the swap succeeded
	call, ret int64  // stamps; ret is 0 if the operation never returned
}

func (r record) describe() string {
	switch r.kind {
	case opWrite:
		return fmt.Sprintf("write %d to %s", r.in, r.about)
	case opSwap:
		return fmt.Sprintf("replace %d with %d in %s", r.old, r.in, r.about)
	case opAdd:
		return fmt.Sprintf("add %d to %s", r.in, r.about)
	case opRevert:
		return fmt.Sprintf("revert to %d in %s", r.in, r.about)
	}
	return "read " + r.about
}

func (r record) String() string {
	switch {
	case r.ret == 0:
		return r.describe() + " (outcome unknown)"
	case r.kind == opWrite, r.kind == opRevert, r.kind == opSwap && r.swapped:
		return r.describe() + ", done"
	}
	return fmt.Sprintf("%s, which held %d", r.describe(), r.out)
}

func (w *world) addRecord(r record) { w.history = append(w.history, r) }

var actions = [...]history.Action{
	opRead:   history.Read,
	opWrite:  history.Write,
	opSwap:   history.Swap,
	opAdd:    history.Add,
	opRevert: history.Write,
}

// op converts the record for package history.
func (r *record) op() history.Op {
	return history.Op{
		Do:      actions[r.kind],
		Old:     r.old,
		Arg:     r.in,
		Got:     r.out,
		Swapped: r.swapped,
		Call:    r.call,
		Return:  returnStamp(r.ret),
		Unknown: r.ret == 0,
	}
}

// returnStamp converts a return time, which is 0 if the operation never returned, to a stamp for package history.
func returnStamp(ret int64) int64 { return cmp.Or(ret, history.Forever) }

// checkTimeout limits each check of a history. A check that times out counts as a failure.
const checkTimeout = 20 * time.Second

// checkLinearizable checks each word, counter and register (SIM1, SIM2). It uses one thread, so that a history has the same cost on
// any machine.
func (w *world) checkLinearizable() {
	parts := map[string][]history.Op{}
	for _, r := range w.history {
		parts[r.about] = append(parts[r.about], r.op())
	}
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		if got := history.CheckCell(parts[name], checkTimeout); got != history.Legal {
			check := "SIM2"
			if name[0] == 'r' { // the name is "register N", and not "word N" or "counter N"
				check = "SIM1"
			}
			w.fail(check, name, "the %d operations on %s are not linearizable: %s", len(parts[name]), name, got)
		}
	}
}

// checkCounters checks that each counter includes every acknowledged add, and nothing that was not requested (SIM6). final has
// the result of each cell's last read.
func (w *world) checkCounters(final map[*cell]uint64) {
	for _, x := range w.shared {
		if got := final[x]; x.counter && (got < x.added || got > x.added+x.maybeAdded) {
			w.fail("SIM6", x.name, "%s is %d, but acknowledged adds total %d, and adds with unknown outcome at most %d more",
				x.name, got, x.added, x.maybeAdded)
		}
	}
}
