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
	call, end int64
	reusable  bool // the format lets a new table repeat the versions of a dropped one
}

func (s *Set) newestOf(c *cell) versioned {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.newest[c]
	v.reusable = c.dropped && c.kind == keyCell && s.clusterFormat.Load() < message.VersionFloorFormat
	return v
}

// checkVersion checks the version in an answer (WORKLOAD7). earlier is the newest that was known when the request began.
func (r *run) checkVersion(q *request, op history.Op, a reply, earlier versioned) {
	if len(q.cells) != 1 || q.unrecorded || a.code != message.Done && a.version == 0 {
		return
	}
	c, op := q.cells[0], q.completed(op, a, 0)
	v, issues := versioned{version: a.version, call: op.Call, end: op.Return}, q.changes() && op.Do != history.Renew
	switch {
	case op.Do == history.Write || op.Swapped:
		v.value = op.Arg
	case !op.Blind:
		v.value = op.Got + op.Arg
	}
	if c.kind == lockCell {
		v.version, issues = v.value, q.chosen
	}
	if v.version == 0 || earlier.reusable {
		return
	}
	r.mu.Lock()
	newest := r.newest[c]
	if v.version > newest.version {
		r.newest[c] = v
	}
	since := history.Op{Call: earlier.call, Return: op.Return}
	fellBack := c.live && r.overlapping(c, since, history.Discard) != nil
	restored := slices.ContainsFunc(r.overlapping(c, since, history.Restore), func(w *window) bool { return earlier.end < w.call && w.end < op.Call })
	r.mu.Unlock()
	switch {
	case v.version == newest.version && v.value != newest.value && min(v.value, newest.value) != 0:
		r.find(history.Twice, "version %d of %s stands for both %d and %d (%s)", v.version, c.name, newest.value, v.value, op.Via)
	case v.version <= earlier.version && (issues || restored), v.version < earlier.version && !fellBack:
		r.find(history.Stale, "%s has version or token %d (%s), but had %d at %.6f", c.name, v.version, op.Via, earlier.version, float64(earlier.end)/1e9)
	}
}

// forgetUnknownVersions is for a move to a new cluster. That exceeds all versions and tokens of the old one, unless the old one
// began a generation that the backup does not have. s.mu is held.
func (s *Set) forgetUnknownVersions() {
	var taken int64 // stays 0 for a stale replica, which may be of any age, and for a format that ignores the generation
	for _, w := range s.windows {
		if w.restores != nil && w.end == history.Forever && s.clusterFormat.Load() >= message.MinGenerationFormat {
			taken = w.restores.call
		}
	}
	if slices.ContainsFunc(s.windows, func(w *window) bool { return w.cause == rollback && taken < w.end && w.end != history.Forever }) {
		clear(s.newest)
		for _, r := range s.runs {
			r.lastToken = 0
		}
	}
}
