package fence

import (
	"slices"
	"strings"
	"time"
	"weak"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// repairTimeout bounds one attempt. The next refused request starts another.
const repairTimeout = 3 * time.Second

// repairs is the state of one replica's tables, by ID. A company that has once agreed with the directory and its partner in a move
// stays correct for the rest of its generation.
type repairs struct {
	replica       weak.Pointer[owner.Replica] // weak, so that the state of a deleted replica is freed
	done, running map[string]bool
	swept         bool // it has no orphans; only finishAbandoned uses this, without the lock
}

// repairsOf returns the state of a replica's tables. The caller holds g.mu.
func (g *Guard) repairsOf(r *owner.Replica) *repairs {
	x := g.repairs[r.ID]
	if x == nil || x.replica.Value() != r || len(x.done) > 2*message.MaxTables { // most of those tables have been dropped
		x = &repairs{replica: weak.Make(r), done: map[string]bool{}, running: map[string]bool{}}
		g.repairs[r.ID] = x
	}
	return x
}

// surplus returns the slots of a table in which the replica may have keys that its company has given away.
func (g *Guard) surplus(r *owner.Replica, id string, t *message.Table) []int {
	g.mu.Lock()
	x := g.repairsOf(r)
	done := x.done[id]
	g.mu.Unlock()
	if done {
		return nil
	}

	var index uint64
	r.View(func(m owner.Machine) { index = m.Index() })
	stillLoading := message.GenerationOf(index) != r.Generation
	if t.Moves > 0 && stillLoading {
		all := make([]int, t.SlotCount())
		for slot := range all {
			all[slot] = slot
		}
		return all
	}

	surplus, _ := doubts(r, id, t)
	if len(surplus) == 0 {
		g.mu.Lock()
		defer g.mu.Unlock()
		x.done[strings.Clone(id)] = true // so that the caller need not allocate id
	}
	return surplus
}

// delaysRepair reports whether a request must wait for the repair whatever its keys are. The repair needs an instant at which no key
// of the table is locked. During a move it also needs the other company, whose failure must not stop these requests.
func delaysRepair(m *message.Message, t *message.Table, c message.CompanyID) bool {
	return m.Op == message.PREPARE && !t.Move.Involves(c)
}

// repair starts the repair of a table in the replica's company, unless one is running.
func (g *Guard) repair(r *owner.Replica, id string, t *message.Table) {
	g.mu.Lock()
	defer g.mu.Unlock()
	x := g.repairsOf(r)
	if x.running[id] {
		return
	}

	x.running[id] = g.host.Go(func() {
		ctx, cancel := wait.Within(g.host.Context(), repairTimeout)
		defer cancel()
		err := g.host.Heap().RepairCompany(ctx, t, r.ID)
		if err != nil && g.host.Context().Err() == nil {
			g.host.Log().Warn("failed to check which keys have moved", "company", r.ID, "table", t.Name, "error", err)
		}
		repaired := err == nil && r.CatchUp(ctx) == nil

		g.mu.Lock()
		defer g.mu.Unlock()
		delete(x.running, id)
		if repaired {
			x.done[id] = true
		}
	})
}

// Lacking lists the tables whose keys may have been moved to a company, but are not in the local replica.
func (g *Guard) Lacking(company message.CompanyID) (names []string) {
	r := g.host.Replica(company)
	if r == nil || company == 0 || !g.host.Directory().KeysMoved {
		return nil
	}
	for id, t := range g.tables().byID {
		if _, lacking := doubts(r, id, t); lacking > 0 {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}
