package workload

import (
	"slices"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// versioned is a version of a key or document, or a token of a lock, and the call that showed it.
type versioned struct {
	version   uint64
	value     uint64 // 0 if the call does not tell
	call, end int64  // the stamps of that call
}

// newestOf returns the highest version that any answer has shown for a cell.
func (s *Set) newestOf(c *cell) versioned {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest[c]
}

// checkVersion checks the version in the answer a, or for a lock its token (WORKLOAD7). earlier is the newest version that was
// known when the request began. No version may stand for two values, and a version must not be lower than earlier. It must be
// higher if the request has created it, or if a restore has come in between.
func (r *run) checkVersion(q *request, op history.Op, a reply, earlier versioned) {
	showsNothing := a.code != message.Done && a.version == 0
	if len(q.cells) != 1 || q.unrecorded || showsNothing { // an unrecorded step has no real cell
		return
	}

	c := q.cells[0]
	op = q.completed(op, a, 0) // fills in the results from the reply
	v := versioned{version: a.version, call: op.Call, end: op.Return}
	issues := q.changes() && op.Do != history.Renew // the request creates a new version
	switch {                                        // find the cell's value after the request
	case op.Do == history.Write || op.Swapped:
		v.value = op.Arg
	case !op.Blind:
		v.value = op.Got + op.Arg // Arg is 0 for a read
	}
	if c.kind == lockCell {
		v.version = v.value
		issues = q.chosen // only an acquisition creates a token
	}
	if v.version == 0 {
		return
	}

	// Update the newest version, and find out what has happened to the cell since the call that showed earlier.
	r.mu.Lock()
	newest := r.newest[c]
	if v.version > newest.version {
		r.newest[c] = v
	}
	since := history.Op{Call: earlier.call, Return: op.Return} // only a period, for overlapping
	// A live cell acknowledges changes before they are replicated, so it may lose its latest versions with a leader.
	fellBack := c.live && r.overlapping(c, since, history.Discard) != nil
	inBetween := func(w *window) bool { return earlier.end < w.call && w.end < op.Call }
	restored := slices.ContainsFunc(r.overlapping(c, since, history.Restore), inBetween)
	r.mu.Unlock()

	valuesDiffer := v.value != newest.value && min(v.value, newest.value) != 0 // 0 means that the value is not known
	failedToGrow := v.version <= earlier.version && (issues || restored)
	wentBack := v.version < earlier.version && !fellBack
	switch {
	case v.version == newest.version && valuesDiffer:
		r.addFinding(history.Twice, "version %d of %s stands for both %d and %d (%s)",
			v.version, c.name, newest.value, v.value, op.Via)
	case failedToGrow || wentBack:
		r.addFinding(history.Stale, "%s has version or token %d (%s), but had %d at %.6f",
			c.name, v.version, op.Via, earlier.version, float64(earlier.end)/1e9)
	}
}

// forgetUnknownVersions runs after a move to a new cluster. Normally the new cluster's versions and tokens exceed all of the old
// one's. That is not so if the old cluster had a rollback after the backup was made, because a rollback begins a new generation
// with higher versions. In that case, forgetUnknownVersions forgets the versions and tokens seen so far. s.mu is held.
func (s *Set) forgetUnknownVersions() {
	// taken is when the backup was made. It stays 0, so that every rollback counts, if the data came from a stale replica of
	// unknown age.
	var taken int64
	for _, w := range s.windows {
		if w.restores != nil && w.isOpen() { // the restore of the backup
			taken = w.restores.call
		}
	}

	rolledBackSince := func(w *window) bool { return w.cause == rollback && taken < w.end && !w.isOpen() }
	if slices.ContainsFunc(s.windows, rolledBackSince) {
		clear(s.newest)
		for _, r := range s.runs {
			r.lastToken = 0
		}
	}
}
