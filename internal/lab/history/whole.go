package history

import (
	"cmp"
	"fmt"
	"slices"

	"dmalloc/message"
)

// findSimpleViolation finds, without a search, violations that have a simple description: values that nobody wrote, stale reads
// and impossible sums. It never rejects a legal history, but misses some illegal ones.
func findSimpleViolation(k Key, ops []Op) *Finding {
	finding := func(check, format string, args ...any) *Finding {
		return &Finding{
			Check: check,
			Key:   k.String(),
			Text:  fmt.Sprintf(format, args...),
			Ops:   ops,
			space: k.Space,
		}
	}
	if k.Space == Table {
		return checkLifetimes(ops, finding)
	}

	// Syncs and leases have no value to check. Any other call must have succeeded, and have found a value that a client can write.
	ops = slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return o.Do == Sync || o.Do == Lease })
	sortByCall(ops)
	for _, o := range ops {
		if o.Code != message.Done {
			return finding(Lost, "%s, although no client had freed it", o)
		}
		// A loss of cached writes can leave a different value in each page of a cell. Any other torn value is a violation.
		if o.Torn != "" && !(o.Split && lossy(ops)) { // lossy: the history has a Loss
			return finding(Invented, "%s, which no client wrote", o)
		}
	}

	if lossy(ops) {
		return nil // only the model can decide what may be lost
	}
	if slices.ContainsFunc(ops, func(o Op) bool { return o.Do == Add }) {
		return checkSum(ops, finding)
	}
	return checkValues(ops, finding)
}

// findingFunc creates a finding about the key that is being checked.
type findingFunc func(check, format string, args ...any) *Finding

// checkValues checks a key that is changed only by writes and swaps, with unique values (HISTORY4). ops must be sorted by
// Call.
func checkValues(ops []Op, finding findingFunc) *Finding {
	writes := map[uint64]Op{} // by value, the call that wrote it or may have
	var acked []Op            // those that were acknowledged
	for _, o := range ops {
		if o.mayStoreArg() {
			writes[o.Arg] = o
			if !o.Unknown {
				acked = append(acked, o)
			}
		}
	}
	acked = byReturn(acked)

	// newest is the write that began last among those that returned before read o began. The read must not return a value that
	// newest has certainly replaced.
	var newest *Op
	for _, o := range ops {
		if o.Do != Read {
			continue
		}
		w, written := writes[o.Got]
		neverWritten := !written && o.Got != 0
		writtenLater := w.Call > o.Return
		if neverWritten || writtenLater {
			return finding(Invented, "%s returned a value that no client had written there", o)
		}

		for ; len(acked) > 0 && acked[0].Return < o.Call; acked = acked[1:] {
			if newest == nil || acked[0].Call > newest.Call {
				newest = &acked[0]
			}
		}
		if newest != nil && (!written || w.Return < newest.Call) { // !written: the read has returned the initial 0
			return lostOrStale(ops, o, *newest, finding)
		}
	}
	return nil
}

// lostOrStale classifies a read that missed a write: it is Stale if a later read saw the write, and Lost otherwise.
func lostOrStale(ops []Op, read, write Op, finding findingFunc) *Finding {
	for _, o := range ops {
		if o.Do == Read && o.Got == write.Arg && o.Call > read.Return {
			return finding(Stale, "%s returned an older value than %s, which had completed earlier", read, write)
		}
	}
	return finding(Lost, "%s was acknowledged, but the later %s returned an older value", write, read)
}

// checkSum checks a counter, whose calls must be sorted by Call. The value that a call finds is at least the sum of the
// additions that were acknowledged before it began, and at most the sum of all additions.
func checkSum(ops []Op, finding findingFunc) *Finding {
	var minSum, maxSum uint64
	var adds []Op
	for _, o := range ops {
		switch o.Do {
		case Write, Swap:
			return nil // the model checks additions to written values
		case Add:
			maxSum += o.Arg
			adds = append(adds, o)
		}
	}

	// Go through the calls in the order in which they began. minSum grows by each addition that has returned by then.
	adds = byReturn(adds)
	for _, o := range ops {
		if o.Unknown {
			continue
		}
		if o.Got > maxSum || (o.Do == Add && o.Got+o.Arg > maxSum) {
			return finding(Twice, "%s, but all %d operations together add only %d", o, len(ops), maxSum)
		}

		for ; len(adds) > 0 && adds[0].Return < o.Call; adds = adds[1:] {
			minSum += adds[0].Arg
		}
		if o.Got < minSum {
			return finding(Lost, "%s, but acknowledged adds already totaled %d", o, minSum)
		}
	}
	return nil
}

// checkLifetimes looks for allocations that shared bytes while both were certainly live: from the return of
// malloc until the call of free.
func checkLifetimes(ops []Op, finding findingFunc) *Finding {
	// life is an allocation and the period in which it was certainly live.
	type life struct {
		Extent
		from, to int64
		malloc   Op
	}
	var lives []life
	last := map[Extent]int{} // index of the latest life; keyed by size too, because concurrent calls can appear in either order
	for _, o := range ops {  // in call order
		switch o.Do {
		case Malloc:
			if o.Torn != "" || o.Code != message.Done {
				return finding(Invented, "%s: %s", o, o.Torn)
			}
			extent := Extent{o.Addr, o.Size}
			last[extent] = len(lives)
			lives = append(lives, life{Extent: extent, from: o.Return, to: Forever, malloc: o})
		case Free:
			if i, ok := last[Extent{o.Addr, o.Size}]; ok {
				lives[i].to = min(lives[i].to, o.Call)
			}
		}
	}

	// Compare each allocation with those that begin near enough before it to reach it.
	slices.SortFunc(lives, func(a, b life) int { return cmp.Compare(a.Addr, b.Addr) })
	var longest uint64 // the largest size among lives[:i]
	for i, b := range lives {
		for j := i - 1; j >= 0 && lives[j].Addr+message.Addr(longest) > b.Addr; j-- {
			a := lives[j]
			liveTogether := a.from < b.to && b.from < a.to
			if a.end() > b.Addr && liveTogether {
				at := max(a.from, b.from)
				return finding(Overlap, "%s and %s overlap, and both are live at %s", a.malloc, b.malloc, seconds(at))
			}
		}
		longest = max(longest, b.Size)
	}
	return nil
}

// checkWholeRun runs the checks that do not belong to a single key.
func checkWholeRun(e *Evidence) []Finding {
	const maxShownDefects = 3
	var out []Finding
	for i, d := range e.Defects {
		if i == maxShownDefects {
			out = append(out, Finding{Check: Defect, Text: fmt.Sprintf("and %d more invalid replies", len(e.Defects)-i)})
			break
		}
		out = append(out, Finding{Check: Defect, Text: d})
	}

	if e.Full { // the recorder has reached its limit
		text := fmt.Sprintf("only %d calls could be recorded; use a shorter drill or fewer clients", len(e.Ops))
		out = append(out, Finding{Check: Idle, Text: text})
	}
	return slices.Concat(out, idle(e.Ops), reused(e.Ops))
}

// idle reports a run in which some kind of call never succeeded, so that a pass would be meaningless.
func idle(ops []Op) []Finding {
	var reads, writes, mallocs, frees int
	for _, o := range ops {
		switch {
		case o.Unknown || o.Code != message.Done:
		case o.Do == Read:
			reads++
		case o.Do == Malloc:
			mallocs++
		case o.Do == Free:
			frees++
		case o.Changes():
			writes++
		}
	}
	if reads > 0 && writes > 0 && mallocs > 0 && frees > 0 {
		return nil
	}

	text := fmt.Sprintf("too few calls succeeded for a meaningful check (%d reads, %d writes, %d mallocs and %d frees); "+
		"run `nodes` and `companies` to check the cluster", reads, writes, mallocs, frees)
	return []Finding{{Check: Idle, Text: text}}
}

// reused finds reads after a free that still saw what the freed allocation held. Such a read (a Peek) may legally succeed,
// because the address may have been allocated again. So only a value that was written to the freed cell itself is a violation.
func reused(ops []Op) []Finding {
	written := map[uint64]Op{}
	for _, o := range ops {
		if o.Key.Space == Cells && o.Do == Write {
			written[o.Arg] = o
		}
	}

	var out []Finding
	for _, o := range ops {
		if o.Do != Peek || o.Code != message.Done || o.Got == 0 {
			continue
		}
		if w, ok := written[o.Got]; ok && w.Key == o.Key {
			out = append(out, Finding{
				Check: Reused,
				Key:   o.Key.String(),
				Ops:   []Op{w, o},
				space: Cells,
				Text:  fmt.Sprintf("%s returned data that %s had stored before the block was freed", o, w),
			})
		}
	}
	return out
}
