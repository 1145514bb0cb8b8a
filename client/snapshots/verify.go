package snapshots

import (
	"context"
	"maps"
	"slices"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// VerifyCopies has the reachable nodes read their copies of a snapshot, or of message.AllSnapshots, and waits until they have.
// Their listings and their status then count only intact copies. If ctx ends first, the nodes continue, so a later call finishes
// sooner.
func VerifyCopies(ctx context.Context, sc SnapshotClient, id string) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	d := sc.rpc.Directory()
	if len(d.Snapshots) == 0 {
		return nil
	}
	mon := sc.monitor(ctx, d.Present(), task{doing: "verifying the copies of the snapshots", id: noSnapshot})
	defer mon.stop()
	advancing, cancel := mon.whileAdvancing(ctx, message.NoNode) // ends when no node has made progress for stallTimeout
	defer cancel()

	verifying := map[message.NodeID]bool{} // kept across polls, so that a node that misses one does not count as finished
	for {
		for n, c := range sc.copiesOf(ctx, d, id) {
			if c != nil { // the node has answered
				verifying[message.NodeID(n)] = c.Verifying
			}
		}
		maps.DeleteFunc(verifying, func(_ message.NodeID, active bool) bool { return !active })
		if len(verifying) == 0 || ctx.Err() != nil {
			return ctx.Err()
		}

		if !wait.Sleep(advancing, foundersPoll) && ctx.Err() == nil {
			return message.Errorf(message.Unavailable, "the verification of the snapshots on %s has made no progress for %v; run `status` to check the disks",
				rpc.Nodes(slices.Sorted(maps.Keys(verifying))), stallTimeout)
		}
	}
}
