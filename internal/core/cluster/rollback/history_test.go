package rollback

import "testing"

// restarted returns h after n more starts from one data directory, which id stands for.
func restarted(h History, n int, id uint32) History {
	for range n {
		h = h.With(Start{Boot: h.Last().Boot + 1, ID: id})
	}
	return h
}

func voted(h History) History {
	h[len(h)-1].Voted = true
	return h
}

// ROLLBACK1, ROLLBACK2
func TestOutdated(t *testing.T) {
	const original, copied = 1, 2
	backup := voted(restarted(nil, 3, original))
	seen := restarted(backup, 2, original)

	for name, c := range map[string]struct {
		presented History
		want      bool
	}{
		"the same start":                       {seen, false},
		"the next start":                       {restarted(seen, 1, original), false},
		"more starts than a history keeps":     {restarted(seen, 2*HistoryLength, original), false},
		"a lost history":                       {History{{Boot: 6, ID: original}}, false},
		"a copy":                               {restarted(backup, 1, copied), true},
		"a copy at the same boot number":       {restarted(backup, 2, copied), true},
		"a copy at a higher boot number":       {restarted(backup, HistoryLength, copied), true},
		"a copy without a history":             {History{{Boot: 4, ID: copied}}, true},
		"a copy that has voted":                {voted(restarted(backup, 1, copied)), false},
		"a copy that has voted, and restarted": {restarted(voted(restarted(backup, 1, copied)), 3, copied), false},
	} {
		if got := c.presented.Outdated(seen); got != c.want {
			t.Errorf("%s: outdated is %v, want %v", name, got, c.want)
		}
		if c.presented.Outdated(nil) {
			t.Errorf("%s: outdated for a peer that has never seen the node", name)
		}
		if len(c.presented) > HistoryLength {
			t.Errorf("%s: the history has %d starts", name, len(c.presented))
		}
	}
}
