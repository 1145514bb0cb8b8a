package fence

import (
	"context"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// An orphan is a key whose table the directory does not list. A replica that has missed a drop brings orphans back if it is
// recovered or salvaged. Deleting them (FENCE7) cannot harm another table:
//
//   - A table is listed before its first key is stored, and the directory is read linearizably after the keys were seen.
//   - Only a restore lists an ID again, and it starts a new Raft group. The deletions go directly to the replica that had the keys,
//     and not through a client, which would follow the company to that group.
//
// The table does not get a "dropped" marker. The guard admits requests for a table that has one, so clients could then read the
// remaining orphans.

// orphansPerEntry is small enough for the longest keys to fit into one message.
const orphansPerEntry = 500

// sweep deletes the orphans of a replica that leads. After a failure or a timeout, the next call continues.
func (g *Guard) sweep(ctx context.Context, r *owner.Replica) {
	g.mu.Lock()
	x := g.repairsOf(r) // x.swept remembers that the replica has no orphans left
	g.mu.Unlock()

	ctx, cancel := wait.Within(ctx, repairTimeout)
	defer cancel()
	for !x.swept {
		// Find some orphans of one table, according to the cached directory.
		var id string
		var keys []message.Row
		c := g.tables()
		err := service.View(r, func(state *company.Company) {
			if c.current(r) && message.GenerationOf(state.Status().Index) == r.Generation { // otherwise it is still loading
				id, keys = c.orphans(state)
				x.swept = len(keys) == 0 && len(state.Pending()) == 0 // a prepared transaction may still add some
			}
		})
		if err != nil || len(keys) == 0 {
			return
		}

		// The cached directory may lack a new table, so confirm with a linearizable read before deleting.
		if _, err := g.freshDirectory(ctx); err != nil {
			return
		}
		c = g.tables()
		stillOrphans := c.current(r) && c.byID[id] == nil
		if !stillOrphans || !deleteKeys(ctx, r, keys) {
			return
		}
	}
}

// current reports whether the directory has the generation of a replica.
func (c *catalog) current(r *owner.Replica) bool {
	listed := c.Company(r.ID)
	return listed != nil && listed.Generation == r.Generation
}

// orphans returns the ID of one table that c does not list, and its first keys. It omits the marker, which also outlives an
// ordinary drop.
func (c *catalog) orphans(state *company.Company) (id string, keys []message.Row) {
	const end = "\xff\xff\xff\xff\xff\xff\xff\xff\xff" // follows the keys of all tables
	// Visit the first key of each table. A key starts with its table's ID, which takes message.TableID bytes.
	for from := ""; len(keys) == 0; {
		next := state.Keys(from, end, 1)
		if len(next) == 0 {
			break
		}
		key := next[0].Key
		from = string(message.KeyAfter(key))
		if len(key) <= message.TableID {
			continue
		}

		id = string(key[:message.TableID])
		from = max(from, id+"\xff") // skips the rest of this table
		if c.byID[id] == nil && !reserved(id) {
			// The marker sorts before the placement record, so starting at the record leaves it out.
			keys = state.Keys(string(slots.RecordKey(id)), id+"\xff", orphansPerEntry)
		}
	}
	return id, keys
}

// deleteKeys proposes the deletion of the keys to the Raft group of r, and reports whether it was applied.
func deleteKeys(ctx context.Context, r *owner.Replica, keys []message.Row) bool {
	m := message.New(message.CHANGE)
	m.Company = r.ID
	for _, k := range keys {
		m.Data = message.AppendItem(m.Data, &message.Item{Kind: message.DropKey, Key: k.Key})
	}

	done := make(chan bool, 1)
	r.Do(m, func(a *message.Message) { done <- a.Status == message.Done })
	select {
	case ok := <-done:
		return ok
	case <-ctx.Done():
		return false
	}
}
