package matrix

import (
	"context"
	"errors"
	"time"

	"dmalloc/internal/core/cluster/rollback"
	"dmalloc/message"
)

// rollBackNode puts back an old copy of one node's files during a full stop, once for each kind of copy. Another node was down when
// the forgotten writes were acknowledged, so the two are a majority without them, and they start first. No company may lose a write.
func rollBackNode(r *run) {
	endLoss := r.load.MayLoseRegisters() // a replica of registers does not notice what it has forgotten
	defer endLoss()
	for _, restarts := range shuffled(r.dice, []bool{false, true}) {
		r.awaitHealth()
		ids := r.running()
		intact, rolledBack, absent := ids[0], ids[1], ids[2]
		r.fault("kill node %s", absent)
		r.Kill(absent)
		r.pass(election)

		r.note("copy the files of node %s", rolledBack)
		putBack := r.CopyFiles(rolledBack)
		if restarts {
			r.fault("kill node %s", rolledBack)
			r.Kill(rolledBack)
			r.restart(rolledBack)
			r.await("wait for its start to be recorded", r.Nodes[rolledBack].Rejoin)
		}
		r.pass(election + r.lasts())

		r.fault("kill the other nodes, and put back the copy of node %s", rolledBack)
		r.Kill(intact, rolledBack)
		putBack()
		r.restart(rolledBack, absent)
		time.Sleep(r.between(0, rollback.Wait/2))
		r.restart(intact)
		if restarts {
			r.replaceRefusedCopy(rolledBack)
		}
	}
	r.awaitHealth()
}

// replaceRefusedCopy waits until a node that runs from a copy of an earlier start exits, and wipes it.
func (r *run) replaceRefusedCopy(id message.NodeID) {
	r.await("wait for the copy to be refused", func(ctx context.Context) error {
		select {
		case err := <-r.Nodes[id].Failed():
			r.note("node %s exits: %v", id, err)
			return nil
		case <-ctx.Done():
			return errors.New("it keeps running")
		}
	})
	r.Kill(id)
	r.operate("replace the disk of node "+id.String(), func(ctx context.Context) error { return r.Wipe(ctx, id) })
	r.restart(id)
}
