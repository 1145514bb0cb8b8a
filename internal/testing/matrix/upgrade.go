package matrix

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// The nodes of some worlds imitate the previous release: they claim to support only its data format, and so hold the cluster in
// it. This file upgrades such a cluster.

// canUpgrade reports whether the cluster has the previous format, and waits for dead nodes. Otherwise a long fault could make the
// format rise without a node of the previous release, which would then be refused.
func canUpgrade(d *message.Directory) bool {
	return d.Format() == message.PreviousFormat && d.Settings.ReplaceAfter < 0
}

// upgrade restarts the nodes one at a time with the latest release. The format must rise without a command, but not before the
// last node has restarted. A later round of the run only restarts the nodes, which then have data of both formats.
func upgrade(r *run) {
	if r.Supports == 0 {
		rollingRestart(r)
		return
	}
	if len(r.Nodes) > 1 && r.dice.IntN(2) == 0 {
		r.upgradeOneAndGoBack()
	}

	r.note("install the latest release")
	r.Supports = 0
	ids := r.running()
	previous := maps.Clone(r.Nodes)
	for _, id := range ids {
		if r.Nodes[id] == previous[id] {
			r.expectPreviousFormat(id)
		}
		r.restartGracefully(id)
	}
	r.awaitFormat()
}

// upgradeOneAndGoBack runs the latest release on one node for a while, and then the previous release again.
func (r *run) upgradeOneAndGoBack() {
	ids := r.running()
	r.note("try the latest release on node %s", ids[0])
	r.Supports = 0
	r.restartGracefully(ids[0])
	r.Supports = message.PreviousFormat

	r.pass(time.Second + r.lasts())
	r.expectPreviousFormat(ids[1])
	r.restartGracefully(ids[0])
}

// expectPreviousFormat records a finding if the format has risen. The given node runs the previous release.
func (r *run) expectPreviousFormat(id message.NodeID) {
	if format := r.directory().Format(); format != message.PreviousFormat {
		r.fail(history.Defect, "the cluster has format %d, although node %s supports only format %d", format, id, message.PreviousFormat)
	}
}

// supportedFormat returns the newest format that all nodes support, outside an upgrade.
func (r *run) supportedFormat() int { return cmp.Or(r.Supports, message.LatestFormat) }

// awaitFormat waits until the cluster has the newest format that its nodes support.
func (r *run) awaitFormat() {
	r.await("wait for the format", func(context.Context) error {
		if got, want := r.directory().Format(), r.supportedFormat(); got != want {
			return fmt.Errorf("the cluster has format %d, want %d", got, want)
		}
		return nil
	})
}

// restoreAcrossUpgrade takes a snapshot in the previous format, and restores it in the latest.
func restoreAcrossUpgrade(r *run) {
	s := r.snapshot()
	upgrade(r)
	r.pass(r.lasts())
	r.restore(s)
}

// backUpAcrossUpgrade saves a backup in the previous format, upgrades the cluster and loses it, and continues in a new one.
func backUpAcrossUpgrade(r *run) {
	s := r.snapshot()
	file := r.save(s.id, "")
	upgrade(r)
	outage(func(r *run) { r.replaceCluster(s, file) })(r)
}
