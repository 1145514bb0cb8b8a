package history

import (
	"cmp"
	"slices"
	"time"
)

// longestDelay is how long after its call Compact lets an unanswered change take effect.
const longestDelay = int64(5 * time.Minute)

// Compact checks the beginning of an object's history, and returns a shorter history that later calls can be checked with. ops has
// all calls that began before a time. If there is a finding, the calls that it concerns may remain.
//
// It divides the history at calls that overlap no other and determine the content. Of the pieces, it keeps the last one, and those
// that take or restore a snapshot.
func Compact(name string, ops []Op, before int64) (kept []Op, f *Finding) {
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
	return slices.Concat(kept, ended[start:], unanswered), CheckObject(name, until(ops, cut))
}

// asWrite returns a write that leaves the same content as a call, if the call alone determines that.
func asWrite(o Op, expiring bool) (write Op, ok bool) {
	write = Op{Do: Write, Arg: o.Arg, Expires: o.Expires, Call: o.Call, Return: o.Return, Via: "stands for earlier calls"}
	if o.Do == Read {
		write.Arg = o.Got
		return write, !expiring && !o.Blind && o.Torn == ""
	}
	return write, !o.Unknown && (o.Do == Write || o.Swapped)
}

func anyExpires(ops []Op) bool {
	return slices.ContainsFunc(ops, func(o Op) bool { return o.Expires[0] != 0 })
}
