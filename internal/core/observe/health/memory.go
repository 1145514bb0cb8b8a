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

type shards struct {
	report Registers
	needs  []need
}

type searchResult struct {
	sets  [][]message.NodeID
	exact bool
}

// memory returns the caller's cache, cleared if it is out of date, or an empty one if the caller has none.
func (j *evaluator) memory() *Memory {
	if j.cache != nil {
		return j.cache
	}
	j.cache = j.v.Memory
	if j.cache == nil {
		j.cache = &Memory{}
	}
	var b strings.Builder
	fmt.Fprint(&b, j.d.Epoch, j.d.Registers.Epoch, len(j.d.Registers.Next))
	for _, n := range j.d.Present() {
		s, answers := j.answers(n.ID)
		fmt.Fprint(&b, " ", n.ID, j.states[n.ID], answers, s.Incarnation, s.DiskStalledMS > 0)
	}
	if key := b.String(); key != j.cache.key {
		*j.cache = Memory{key: key, searches: map[string]searchResult{}}
	}
	return j.cache
}

// cachedSearch is search with memoization.
func (j *evaluator) cachedSearch(needs []need) (sets [][]message.NodeID, exact bool) {
	if len(needs) == 0 {
		return nil, true
	}
	m := j.memory()
	key := fmt.Sprint(needs)
	r, ok := m.searches[key]
	if !ok {
		r.sets, r.exact = j.search(needs)
		m.searches[key] = r
	}
	return r.sets, r.exact
}
