package keydrill

import (
	"slices"
	"strings"
)

// checkWatch checks the events of one watcher (KEYDRILL5). The puts of each key are in their order.
func checkWatch(watcher string, events []event, puts []*put, clocks skews) (found findings) {
	// since maps a value to its put and the later puts of the same key.
	byKey, since := map[string][]*put{}, map[int64][]*put{}
	for _, p := range puts {
		byKey[p.key] = append(byKey[p.key], p)
	}
	for _, list := range byKey {
		for i, p := range list {
			since[p.value] = list[i:]
		}
	}
	last := map[string]event{} // the latest put of each key, marked gone after a removal
	for _, e := range events {
		before := last[e.key]
		expiring := strings.HasPrefix(e.key, expiringPrefix)
		if e.gone {
			// A watcher may skip states, so a later put that it never saw can explain the removal. A resumed one may also hear of a
			// removal, even repeatedly, without having seen any put.
			candidates := since[before.value]
			if before.version == 0 {
				candidates = byKey[e.key]
			}
			explained := slices.ContainsFunc(candidates, func(p *put) bool { return p.removal <= e.at || p.mayExpireBy(e.at, clocks) })
			if permanent(e.key) || expiring && !explained {
				found.add(CheckWatch, "%s was told at %s that key %s is gone, but it was neither removed nor due to expire; the last version it saw was %d",
					watcher, at(e.at), e.key, before.version)
			}
			before.gone = true
			last[e.key] = before
			continue
		}
		switch written := since[e.value]; {
		case e.version < before.version:
			found.add(CheckWatch, "%s received version %d of key %s at %s, after version %d", watcher, e.version, e.key, at(e.at), before.version)
		case e.version == before.version && before.gone:
			found.add(CheckWatch, "%s received version %d of key %s again at %s, after its removal", watcher, e.version, e.key, at(e.at))
		case e.version == before.version && e.value != before.value,
			expiring && (len(written) == 0 || written[0].key != e.key || written[0].version != 0 && written[0].version != e.version):
			found.add(CheckWatch, "%s received the value %d for version %d of key %s at %s, which no client wrote", watcher, e.value, e.version, e.key, at(e.at))
		}
		last[e.key] = e
	}
	return found
}
