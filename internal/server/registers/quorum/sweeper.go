package quorum

import (
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// This file has the sweeper, which deletes the registers that a reconfiguration has taken from this node.

// configIsFinal reports whether it is safe to delete shards based on the current configuration. That requires that the directory
// itself confirmed it, that it is durable, and that it has no membership change in progress, which could be rolled back.
func (k *Server) configIsFinal() bool {
	config := k.Registers()
	if len(config.Next) > 0 {
		return false
	}
	return k.durableEpoch.Load() >= config.Epoch && k.directoryEpoch.Load() == config.Epoch
}

// sweeper deletes the registers of shards that have moved to other nodes (QUORUM3). It also retries failed saves of the
// configuration.
func (k *Server) sweeper() {
	// swept is the placement of the last sweep. Every change of the directory wakes the sweeper, but few change the placement.
	var swept *ring.Placement
	for {
		select {
		case <-k.ctx.Done():
			return
		case <-k.retrySave:
			select {
			case <-time.After(saveRetryDelay):
				k.adopt(message.Registers{}, func(error) {}) // saves the current configuration again
			case <-k.ctx.Done():
			}
			continue
		case <-k.sweep:
		}

		place := k.placement()
		if place == swept || !k.configIsFinal() {
			continue
		}

		swept = place
		for _, store := range k.stores {
			n, err := store.DeleteShards(k.shardsToKeep)
			if err != nil {
				swept = nil // try again on the next wakeup
				k.cfg.Log.Warn("deleting registers that moved to other nodes failed", "error", err)
			}
			if store == k.store { // do not count the promises
				k.counts.deleted.Add(uint64(n))
			}
		}
	}
}

// shardsToKeep returns a predicate for the shards that must not be deleted. The store's writer calls it when the deletion reaches
// the head of the queue, so a put of a later epoch is applied after the deletion.
func (k *Server) shardsToKeep() func(shard int) bool {
	if !k.configIsFinal() {
		return func(int) bool { return true }
	}
	place := k.placement()
	return func(shard int) bool { return place.HasReplica(shard, k.cfg.Self) }
}
