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

// A restore or a recovery can take a company back to before a move, so that it again has keys that it had given away. The guard
// refuses requests for such keys (FENCE3), and starts a repair, which removes them.

// repairTimeout bounds one attempt. The next refused request starts another.
const repairTimeout = 3 * time.Second

// repairs is the state of the repairs of one replica's tables. Once a company agrees about a table with the directory, and with
// the other company of any current move, it stays correct for the rest of its generation.
type repairs struct {
	replica       weak.Pointer[owner.Replica] // weak, so that the state of a deleted replica is freed
	done, running map[string]bool             // by table ID: the table needs no more checks, or its repair is in progress
	swept         bool                        // it has no orphans; only finishAbandoned uses this, without the lock
}

// repairsOf returns the state of a replica's tables. The caller holds g.mu.
func (g *Guard) repairsOf(r *owner.Replica) *repairs {
	x := g.repairs[r.ID]
	// Start afresh for a new replica. Do so too if done has grown large, because most of its tables must have been dropped.
	if x == nil || x.replica.Value() != r || len(x.done) > 2*message.MaxTables {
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

	// A log index includes its generation. Until the replica has loaded the state of its own, any slot of a moved table is in
	// doubt.
	var index uint64
	if err := r.View(func(m owner.Machine) { index = m.Index() }); err != nil {
		return nil // it serves no key
	}
	stillLoading := message.GenerationOf(index) != r.Generation
	if t.Moves > 0 && stillLoading {
		all := make([]int, t.SlotCount())
		for slot := range all {
			all[slot] = slot
		}
		return all
	}

	surplus, _, err := doubts(r, id, t) // compares the company's placement record with the directory
	if err == nil && len(surplus) == 0 {
		g.mu.Lock()
		defer g.mu.Unlock()
		x.done[strings.Clone(id)] = true // with a copy as the key, the caller's id does not escape to the heap
	}
	return surplus
}

// delaysRepair reports whether a request could delay the repair, and must therefore be refused whatever its keys are. The repair
// needs an instant at which no key of the table is locked, and a PREPARE locks keys. There is an exception during a move: the
// repair then also needs the other company, whose failure must not stop all transactions here.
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
		err := g.host.Heap().Store.RepairIn(ctx, t, r.ID)
		if err != nil && g.host.Context().Err() == nil {
			g.host.Log().Warn("failed to check which keys have moved", "company", r.ID, "table", t.Name, "error", err)
		}
		repaired := err == nil && r.CatchUp(ctx) == nil // the local replica must have applied the repair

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
		if _, lacking, err := doubts(r, id, t); err == nil && lacking > 0 {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}
