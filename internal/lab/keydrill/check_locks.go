package keydrill

import (
	"cmp"
	"slices"
)

// checkLocks checks the tenures of one lock (KEYDRILL1, KEYDRILL2). It sorts them by token.
func checkLocks(all []tenure, clocks skews) (found findings) {
	slices.SortStableFunc(all, func(a, b tenure) int { return cmp.Compare(a.token, b.token) })
	var next *tenure // of those with a larger token, the one that was granted first
	for i := len(all) - 1; i >= 0; i-- {
		t := &all[i]
		if t.outcome == fenced && t.write.end+clocks.during(t.acquire.start, t.write.end) < t.deadline {
			found.add(CheckExpiry, "the holder of token %d had lost the lock at %s, but its deadline was not before %s", t.token, at(t.write.end), at(t.deadline))
		}
		if next != nil {
			granted := next.acquire.end
			switch {
			case t.token == all[i+1].token:
				found.add(CheckLock, "token %d was granted twice, at %s and at %s", t.token, at(t.acquire.end), at(all[i+1].acquire.end))
			case granted < t.acquire.start:
				found.add(CheckLock, "token %d was granted at %s, after the larger token %d at %s", t.token, at(t.acquire.end), next.token, at(granted))
			case t.outcome == committed && granted < t.write.start:
				found.add(CheckLock, "the holder of token %d committed a write that began at %s, although token %d was granted at %s", t.token, at(t.write.start), next.token, at(granted))
			case granted < t.release && granted+clocks.during(t.acquire.start, granted) < t.deadline:
				found.add(CheckExpiry, "token %d was granted at %s, but token %d was not released and its deadline was not before %s", next.token, at(granted), t.token, at(t.deadline))
			}
		}
		if next == nil || t.acquire.end < next.acquire.end {
			next = t
		}
	}
	return found
}

// checkCounter finds lost updates (KEYDRILL1). The tenures are sorted by token, and the counter started at 0.
func checkCounter(all []tenure, final int64) (found findings) {
	var last *tenure // the latest with an acknowledged increment
	var minCount, maxCount int64
	for i := range all {
		switch t := &all[i]; t.outcome {
		case committed:
			if last != nil && t.counter <= last.counter {
				found.add(CheckLock, "lost update: the holder of token %d set the counter to %d, and the holder of token %d set it to %d", last.token, last.counter+1, t.token, t.counter+1)
			}
			last, minCount, maxCount = t, max(minCount+1, t.counter+1), maxCount+1
		case unknown:
			maxCount++
		}
	}
	if final < minCount || final > maxCount {
		found.add(CheckLock, "the counter is %d, but the increments under the lock should leave at least %d and at most %d", final, minCount, maxCount)
	}
	return found
}
