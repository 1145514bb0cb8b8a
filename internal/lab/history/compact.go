package history

import (
	"cmp"
	"slices"
	"time"
)

// longestDelay is how long after its call Compact lets an unanswered change take effect.
const longestDelay = int64(5 * time.Minute)

// Compact keeps the history of an object short during a long run. It returns the beginning of the history, which the caller can
// check now and discard (settled), and a short history to which later calls can be appended (kept). ops must have all calls that
// began before the stamp before. Compact does not search, and its results share no memory.
//
// The history can be cut at a call that overlaps no other answered call and alone determines the object's content, such as a
// write. After such a cut, a single write can stand for everything earlier. Compact keeps the piece after the last cut, and the
// earlier pieces that take or restore a snapshot, because a later restore may depend on them.
func Compact(ops []Op, before int64) (settled, kept []Op) {
	unanswered := slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return o.Return != Forever })
	ended := slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return o.Return == Forever })
	slices.SortStableFunc(ended, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	expiring := anyExpires(ops)

	var start int  // the index at which the current piece begins
	var busy int64 // the latest return so far
	var cut int64  // the return of the call at which the history was last divided

	// Find the cuts. Each replaces its call by an equivalent write, which begins the next piece.
	for i, o := range ended {
		afterPrevious := busy < o.Call
		beforeNext := o.Return < before && (i+1 == len(ended) || o.Return < ended[i+1].Call)
		busy = max(busy, o.Return)

		write, determinesContent := asWrite(o, expiring)
		if determinesContent && afterPrevious && beforeNext {
			if slices.ContainsFunc(ended[start:i], func(o Op) bool { return o.Do == Save || o.Do == Restore }) {
				kept = append(kept, ended[start:i]...)
			}
			ended[i] = write
			start = i
			cut = o.Return
		}
	}

	// Drop the unanswered calls that can take effect neither after the cut nor during a call that is kept.
	unanswered = slices.DeleteFunc(unanswered, func(o Op) bool {
		last := o.Call + longestDelay
		overlaps := func(k Op) bool { return o.Call < k.Return && k.Call < last }
		return last < cut && !slices.ContainsFunc(kept, overlaps)
	})
	return until(ops, cut), slices.Concat(kept, ended[start:], unanswered) // until gives the history as it was known at the cut
}

// asWrite returns a write that leaves the same content as call o, and reports whether o alone determines that content. expiring
// says whether any value in the history has an expiry time.
func asWrite(o Op, expiring bool) (write Op, ok bool) {
	write = Op{
		Do:      Write,
		Arg:     o.Arg,
		Expires: o.Expires,
		Call:    o.Call,
		Return:  o.Return,
		Via:     "stands for earlier calls",
	}
	if o.Do == Read {
		write.Arg = o.Got
		expiryKnown := !expiring || o.Got == 0 // a read does not show when its value expires
		return write, expiryKnown && !o.Blind && o.Torn == ""
	}
	return write, !o.Unknown && (o.Do == Write || o.Swapped)
}

// anyExpires reports whether any call writes a value with an expiry time.
func anyExpires(ops []Op) bool {
	return slices.ContainsFunc(ops, func(o Op) bool { return o.Expires[0] != 0 })
}
