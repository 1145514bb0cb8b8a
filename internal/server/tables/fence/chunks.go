package fence

import (
	"dmalloc/client/tables"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
)

// sweepChunks deletes the chunks that interrupted uploads and removals have left (FENCE9). It acts only while this node leads the
// directory, so that one node does the work.
func (g *Guard) sweepChunks() {
	ctx := wait.WithStepTimeout(g.host.Context(), service.QueryTimeout)
	var sweeper tables.Sweeper
	for wait.Sleep(ctx, tables.SweepInterval) {
		if r := g.host.Replica(0); r == nil || !r.Leads() {
			continue
		}
		removed, err := sweeper.Sweep(ctx, &g.host.Heap().TableClient, g.host.Directory())
		if removed > 0 {
			g.host.Log().Info("deleted the chunks of interrupted uploads and removals", "chunks", removed)
		}
		if err != nil && ctx.Err() == nil {
			g.host.Log().Info("cannot finish looking for unused chunks; the next sweep will try again", "error", err)
		}
	}
}
