package health

import (
	"fmt"
	"strings"

	"dmalloc/message"
)

// Memory spares whoever judges a cluster every second what takes longest: the shards of the registers, and the search for
// nodes that would restore what is unavailable. Both depend only on the directory and on which nodes answer. The zero Memory is
// ready; it has no lock.
type Memory struct {
	key       string // what all that follows was found out for
	registers *shards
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

// memory is the caller's, emptied if the world is another one; an empty one if the caller has none.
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
		fmt.Fprint(&b, " ", n.ID, j.states[n.ID], answers, s.Incarnation)
	}
	if key := b.String(); key != j.cache.key {
		*j.cache = Memory{key: key, searches: map[string]searchResult{}}
	}
	return j.cache
}

// restore is search, unless the memory knows what it would find.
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
