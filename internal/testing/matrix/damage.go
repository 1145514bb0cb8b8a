package matrix

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/testcluster"
)

// damageSnapshots flips a bit in each of a node's files of snapshot chunks. A check must repair them from the other copies.
func damageSnapshots(r *run) {
	r.snapshot()
	resume := r.load.Pause()
	defer resume()
	r.awaitHealth()

	id := r.running()[0]
	r.fault("damage the snapshots of node %s", id)
	r.Kill(id)
	pattern := filepath.Join(r.Dir(id), "snapshots", "*.blob")
	for _, path := range testcluster.Must[[]string](r.T)(filepath.Glob(pattern)) {
		data := testcluster.Must[[]byte](r.T)(os.ReadFile(path))
		if len(data) > 0 {
			data[r.dice.IntN(len(data))] ^= 1
			r.await("write "+path, func(context.Context) error { return os.WriteFile(path, data, 0o600) })
		}
	}

	r.restart(id)
	r.awaitHealth()
	for id := range r.snapshotCopies() {
		r.operate("repair snapshot "+id[:8], func(ctx context.Context) error {
			_, err := r.admin.CheckSnapshot(ctx, id)
			return unlessMissing(err)
		})
	}
}

// lie injects each Byzantine fault into one replica of signed registers, and checks that no other replica is accused.
func lie(r *run) {
	id := r.running()[0]
	for _, how := range shuffled(r.dice, []faults.Lie{faults.Old, faults.Other, faults.Split, faults.Silent}) {
		r.fault("node %s lies: %s", id, how)
		r.view(id).Lie = how // the node's injected faults, which pass puts into effect
		r.pass(time.Second)
	}

	r.endFaults()
	time.Sleep(detection) // the time that the cluster may take to notice a fault
	r.operate("forgive it", func(ctx context.Context) error {
		_, err := r.admin.Forgive(ctx, id)
		// The liar has been forgiven, so any node that is still accused is innocent.
		if liars, _ := r.admin.Liars(ctx); len(liars) > 0 {
			return fmt.Errorf("node %s is accused: %s", liars[0].Node, liars[0].What)
		}
		return err
	})
}
