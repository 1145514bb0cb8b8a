package matrix

import (
	"context"
	"errors"
	"time"

	"dmalloc/message"
)

// changeMemory restarts the nodes with more or less memory than they have.
func changeMemory(r *run) {
	r.Memory = uint64(48+r.dice.IntN(80)) << 20
	if r.dice.IntN(2) == 0 {
		r.Memory = 40 << 20
		r.await("allocate more than a third of the new memory", func(ctx context.Context) error {
			_, err := r.admin.Malloc(ctx, 14<<20)
			return err
		})
	}
	r.note("the nodes get --memory %s", message.FormatSize(r.Memory))
	rollingRestart(r)
	r.await("wait for the new capacity", func(ctx context.Context) error {
		report, err := r.admin.Status(ctx)
		if c := report.Cluster; err == nil && (c.Memory != r.Memory || c.MaxMemory != 0) {
			err = errors.New("some nodes still have their old memory")
		}
		return err
	})
}

func nearlyFullDisk(r *run) {
	id := r.running()[0]
	r.fault("the disk of node %s is nearly full", id)
	r.LowDisks.Store(id, true)
	r.pass(2*time.Second + r.lasts())
	r.LowDisks.Delete(id)
	r.awaitHealth()
	r.pass(time.Second) // the leaders raise the capacities
}
