package history

import (
	"fmt"
	"slices"
	"time"
)

// back measures the recovery after the heal, whose stamp is since. For each group of calls (see Op.group), it returns the time
// until the first success, counted from since or from the group's first attempt, whichever is later. A group without a success
// is measured to the end of its last call, and listed in never.
func back(tries []try, since int64) (took map[string]time.Duration, never []string) {
	type group struct {
		begin int64 // the start of the first attempt, but not before since
		ok    int64 // the end of the first success, or Forever
		last  int64 // the end of the last attempt
	}
	groups := map[string]*group{}
	for _, t := range tries {
		if t.end <= since {
			continue
		}
		g := groups[t.group]
		if g == nil {
			g = &group{begin: Forever, ok: Forever}
			groups[t.group] = g
		}
		g.begin = min(g.begin, max(t.call, since))
		g.last = max(g.last, t.end)
		if t.ok {
			g.ok = min(g.ok, t.end)
		}
	}

	took = map[string]time.Duration{}
	for name, g := range groups {
		// Calls that began after the first success do not affect the result.
		took[name] = time.Duration(max(0, min(g.ok, g.last)-g.begin))
		if g.ok == Forever {
			never = append(never, name)
		}
	}
	slices.Sort(never)
	return took, never
}

// Heal records that all faults have ended.
func (r *Recorder) Heal() { r.healed.Store(r.Stamp()) }

// Healed returns the stamp of Heal, or 0 before it.
func (r *Recorder) Healed() int64 { return r.healed.Load() }

// Recovered returns an error unless calls to both the registers and the allocator have succeeded since Heal.
func (r *Recorder) Recovered() error {
	for _, g := range []string{groupRegisters, groupMalloc} {
		if _, ok := r.seen.Load(g); !ok {
			return fmt.Errorf("%s: no call succeeded", g)
		}
	}
	return nil
}
