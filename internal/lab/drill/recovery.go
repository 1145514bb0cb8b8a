package drill

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"dmalloc/internal/lab/history"
)

// slowRecoveries reports each group of calls (a company, the registers or malloc) that did not work within limit after the heal.
// h.Back has each group's recovery time, and h.Never lists the groups that did not recover.
func slowRecoveries(h *history.History, limit time.Duration) []history.Finding {
	var out []history.Finding
	for _, name := range slices.Sorted(maps.Keys(h.Back)) {
		took := h.Back[name].Round(time.Millisecond)
		if took <= limit {
			continue
		}

		var text string
		if slices.Contains(h.Never, name) {
			text = fmt.Sprintf("%s: no call succeeded after healing; the last attempt ended after %v", name, took)
		} else {
			text = fmt.Sprintf("%s: the first successful call came %v after healing, but the limit is %v", name, took, limit)
		}
		out = append(out, history.Finding{Check: history.Stuck, Text: text})
	}
	return out
}

// slowestGroup returns the group that took longest to recover.
func slowestGroup(h *history.History) (name string, took time.Duration) {
	for _, n := range slices.Sorted(maps.Keys(h.Back)) {
		if slices.Contains(h.Never, n) {
			continue // no call succeeded, so its time says little
		}
		if d := h.Back[n]; name == "" || d > took {
			name, took = n, d
		}
	}
	return name, took
}
