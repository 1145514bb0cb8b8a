package launcher

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	wipeElectionWait  = 5 * time.Second        // how long a wipe waits for the directory's running owners to elect a leader
	wipeCheckInterval = 200 * time.Millisecond // how often it checks meanwhile
)

// checkWipe refuses a wipe if the node may have the only copy of some data, or if the directory has no leader to record the
// wipe. The check comes first because a wipe cannot be undone: the node's old files no longer count, even if they are found.
//
// checkWipe waits briefly for an election, but never for nodes to return. A request keeps running after its client has given up,
// so a long wait could end in a wipe that nobody expects any more.
func (l *Launcher) checkWipe(ctx context.Context, id message.NodeID) error {
	if l.cfg.LeaderlessOwners == nil { // without that hook, there is no way to check
		return nil
	}

	if err := l.verifySnapshots(ctx); err != nil {
		return fmt.Errorf("node %s was not wiped: %w", id, err)
	}
	if why, _ := l.health(ctx).Needs(id); why != "" { // why the cluster still needs the node's files
		return message.Errorf(message.Unavailable, "node %s was not wiped: %s", id, why)
	}

	// Wait until the directory has a leader, provided that its owners are able to elect one.
	ctx, cancel := context.WithTimeout(ctx, wipeElectionWait)
	defer cancel()
	for {
		owners := l.cfg.LeaderlessOwners(ctx) // the directory's owners, if they have no leader
		if len(owners) == 0 {                 // the directory has a leader, or its state is unknown
			break
		}
		if err := l.checkMajority(id, owners); err != nil {
			return err
		}
		if !wait.Sleep(ctx, wipeCheckInterval) {
			break
		}
	}

	switch err := ctx.Err(); err {
	case nil:
		return nil
	case context.Canceled:
		return message.Errorf(message.Canceled, "canceled; node %s was not wiped", id)
	}
	return message.Errorf(message.Unavailable, "node %s was not wiped: the directory must record a wipe, but has no leader; run `status` for advice", id)
}

// verifySnapshots has the running nodes read their snapshots, so that the cluster's health counts only intact copies.
func (l *Launcher) verifySnapshots(ctx context.Context) error {
	if l.cfg.Witness == nil || l.cfg.Witness() == nil { // Witness returns the launcher's client of the cluster, if it has one
		return nil
	}
	return l.cfg.Witness().VerifySnapshots(ctx, message.AllSnapshots)
}

// health returns the cluster's health. The report is empty while the launcher has no client.
func (l *Launcher) health(ctx context.Context) (r health.Report) {
	if l.cfg.Witness != nil && l.cfg.Witness() != nil {
		r, _ = l.cfg.Witness().Status(ctx) // it fails only when ctx has ended
	}
	return r
}

// awaitCopies waits until a wiped node has fetched all that it can, so that the next node can be wiped.
func (l *Launcher) awaitCopies(ctx context.Context, id message.NodeID, progress func(string)) error {
	isSilent := func(n health.Node) bool { return n.ID == id && n.State == "silent" }
	for {
		r := l.health(ctx)
		if text := r.Copying(id); text != "" { // describes what the node is still fetching
			progress(text)
		} else if !slices.ContainsFunc(r.Nodes, isSilent) { // a node that does not answer may still be copying
			return ctx.Err()
		}
		if !wait.Sleep(ctx, wipeCheckInterval) {
			return ctx.Err()
		}
	}
}

// checkMajority fails unless a majority of the directory's owners is running, and would have its files after a node is wiped.
func (l *Launcher) checkMajority(id message.NodeID, owners []message.NodeID) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	intact := len(owners) // the owners that would have their files
	stopped := 0          // those of them that are not running
	for _, m := range l.nodes {
		if !slices.Contains(owners, m.id) {
			continue
		}
		wiped := m.id == id || slices.Contains(l.state.Lost, m.id) // Lost has the nodes whose earlier wipe is unfinished
		corrupt := m.state == Dead && message.CodeOf(m.failure) == message.Corrupt
		switch {
		case wiped || corrupt:
			intact--
		case m.state == Dead || m.state == Paused:
			stopped++
		}
	}

	running := intact - stopped
	switch {
	case 2*running > len(owners):
		return nil
	case 2*intact > len(owners):
		return message.Errorf(message.Unavailable, "node %s was not wiped: the directory must record a wipe, but has no majority; first `revive` or `resume` the nodes that still have their files", id)
	}
	return message.Errorf(message.Unavailable, "node %s was not wiped: a wipe needs a majority of the directory, but only %d of its %d owners would still have their files. "+
		"Restore the missing files and use `revive` without --wipe, or stop the cluster and recover what survives with `dmalloc snap salvage FILE --data DIR` and `dmalloc up --restore FILE`",
		id, intact, len(owners))
}

// recordedIncarnation returns a node's incarnation in the directory, or 0 if that is unknown. It is ahead of the launcher's
// if the node lost its disk while it ran under `dmalloc node`.
func (l *Launcher) recordedIncarnation(ctx context.Context, id message.NodeID) uint64 {
	registry, err := l.registry()
	if err != nil {
		return 0
	}
	d, err := registry.Directory(ctx)
	if err != nil || d.Node(id) == nil {
		return 0
	}
	return d.Node(id).Incarnation
}
