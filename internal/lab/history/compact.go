package history

import (
	"cmp"
	"slices"
	"time"
)

// longestDelay is how long after its call Compact lets an unanswered change take effect.
const longestDelay = int64(5 * time.Minute)

// Compact divides an object's history into a beginning that can be checked now, and a short history that later calls can be checked
// with. ops has all calls that began before a time. Compact does not search, and its results share no memory.
//
// It divides the history at calls that overlap no other and determine the content. Of the pieces, it keeps the last one, and those
// that take or restore a snapshot.
func Compact(ops []Op, before int64) (settled, kept []Op) {
	unanswered := slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return o.Return != Forever })
	ended := slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return o.Return == Forever })
	slices.SortStableFunc(ended, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	expiring := anyExpires(ops)
	var start int
	var busy, cut int64
	for i, o := range ended {
		alone := busy < o.Call && o.Return < before && (i+1 == len(ended) || o.Return < ended[i+1].Call)
		busy = max(busy, o.Return)
		if write, ok := asWrite(o, expiring); ok && alone {
			if slices.ContainsFunc(ended[start:i], func(o Op) bool { return o.Do == Save || o.Do == Restore }) {
				kept = append(kept, ended[start:i]...)
			}
			ended[i], start, cut = write, i, o.Return
		}
	}
	unanswered = slices.DeleteFunc(unanswered, func(o Op) bool {
		last := o.Call + longestDelay
		return last < cut && !slices.ContainsFunc(kept, func(k Op) bool { return o.Call < k.Return && k.Call < last })
	})
	return until(ops, cut), slices.Concat(kept, ended[start:], unanswered)
}

// asWrite returns a write that leaves the same content as a call, if the call alone determines that.
func asWrite(o Op, expiring bool) (write Op, ok bool) {
	write = Op{Do: Write, Arg: o.Arg, Expires: o.Expires, Call: o.Call, Return: o.Return, Via: "stands for earlier calls"}
	if o.Do == Read {
		write.Arg = o.Got
		return write, (!expiring || o.Got == 0) && !o.Blind && o.Torn == ""
	}
	return write, !o.Unknown && (o.Do == Write || o.Swapped)
}

func anyExpires(ops []Op) bool {
	return slices.ContainsFunc(ops, func(o Op) bool { return o.Expires[0] != 0 })
}
