package matrix

import (
	"context"
	"fmt"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// canChangeReplicas reports whether the cluster has a fixed number of replicas for which it has enough
// nodes. With --learn, that number follows the number of nodes instead (OnEveryNode).
func canChangeReplicas(d *message.Directory) bool {
	return !ring.OnEveryNode(d.Settings) && len(d.Present()) >= d.Settings.Replicas
}

// changeReplicas changes the number of replicas, and then changes it back, because the other operations rely on the original
// settings.
func changeReplicas(r *run) {
	r.snapshot()
	other := 1 + r.dice.IntN(min(len(r.Nodes), message.MaxReplicas)-1)
	if other >= r.Settings.Replicas { // skip the current number
		other++
	}

	for _, n := range []int{other, r.Settings.Replicas} {
		r.command(fmt.Sprint("replicas ", n), func(ctx context.Context, c *client.Conn) error {
			return c.SetReplicas(ctx, n)
		})
		r.pass(r.between(0, 2*time.Second))
		if r.dice.IntN(2) == 0 { // cut the power of one node or of all, while the replicas move
			r.powerFailure(r.running()[:oneOf(r.dice, 1, len(r.Nodes))])
		}

		// Once the cluster calls itself healthy, it must have the new number of replicas. Signed registers are exempt.
		r.awaitHealth()
		d := r.directory()
		for _, c := range d.Companies[1:] {
			wrongOwners := len(c.Owners) != n && !c.Changing()
			tooFewRegisters := d.Registers.Replicas < n && !d.Settings.Signed
			if wrongOwners || tooFewRegisters {
				r.fail(history.Defect, "the cluster is called healthy, but company %s has %d replicas and registers %d, instead of %d",
					c.ID, len(c.Owners), d.Registers.Replicas, n)
			}
		}
	}
}
