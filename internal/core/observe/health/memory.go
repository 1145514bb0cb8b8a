package health

import (
	"fmt"
	"strings"

	"dmalloc/message"
)

// Memory caches the slow parts of Evaluate for callers that run it every second: the state of the register shards, and the search
// for nodes to revive. Both depend only on the directory and on which nodes respond. The zero value is ready to use. It is not
// safe for concurrent use.
type Memory struct {
	key       string // the epochs and node states for which the cached results are valid
	registers *shards
	critical  *[]Domain
	searches  map[string]searchResult
}

// shards is the cached result of evaluator.registers.
type shards struct {
	report Registers
	needs  []need
}

type searchResult struct {
	sets  [][]message.NodeID
	exact bool
}

// memory returns the caller's cache, cleared if it is out of date, or an empty one if the caller has none.
func (ev *evaluator) memory() *Memory {
	if ev.cache != nil {
		return ev.cache
	}
	ev.cache = ev.v.Memory
	if ev.cache == nil {
		ev.cache = &Memory{}
	}

	var b strings.Builder
	fmt.Fprint(&b, ev.d.Epoch, ev.d.Registers.Epoch, len(ev.d.Registers.Next))
	for _, n := range ev.d.Present() {
		s, answers := ev.answers(n.ID)
		fmt.Fprint(&b, " ", n.ID, ev.states[n.ID], answers, s.Incarnation, s.DiskStalledMS > 0)
	}
	if key := b.String(); key != ev.cache.key {
		*ev.cache = Memory{key: key, searches: map[string]searchResult{}}
	}
	return ev.cache
}

// cachedSearch is search with memoization.
func (ev *evaluator) cachedSearch(needs []need) (sets [][]message.NodeID, exact bool) {
	if len(needs) == 0 {
		return nil, true
	}
	m := ev.memory()
	key := fmt.Sprint(needs)
	r, ok := m.searches[key]
	if !ok {
		r.sets, r.exact = ev.search(needs)
		m.searches[key] = r
	}
	return r.sets, r.exact
}
