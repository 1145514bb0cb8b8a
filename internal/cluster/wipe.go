package cluster

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// wipeCheckInterval is how often a wipe checks whether the directory has a leader again.
const wipeCheckInterval = 200 * time.Millisecond

// checkWipe waits until the directory has a leader, because it must record the wipe. It refuses a wipe that could never finish. The
// check comes first because a wipe cannot be undone: the node's old files no longer count, even if they are found.
func (l *Launcher) checkWipe(ctx context.Context, id message.NodeID) error {
	l.mu.Lock()
	m, err := l.member(id)
	if err == nil {
		err = m.revivable()
	}
	l.mu.Unlock()
	if err != nil || l.cfg.LeaderlessOwners == nil {
		return err
	}
	ctx, cancel := wait.Step(ctx)
	defer cancel()
	for owners := l.cfg.LeaderlessOwners(ctx); len(owners) > 0; owners = l.cfg.LeaderlessOwners(ctx) {
		if err := l.checkIntactMajority(id, owners); err != nil {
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
	return message.Errorf(message.Unavailable, "node %s was not wiped: the directory must record a wipe, but has no majority; first `revive` the nodes that still have their files", id)
}

// checkIntactMajority fails unless a majority of the directory's owners would have their files after a node is wiped.
func (l *Launcher) checkIntactMajority(id message.NodeID, owners []message.NodeID) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	intact := len(owners)
	for _, m := range l.nodes {
		lost := m.id == id || slices.Contains(l.state.Lost, m.id) || m.state == Dead && message.CodeOf(m.failure) == message.Corrupt
		if lost && slices.Contains(owners, m.id) {
			intact--
		}
	}
	if 2*intact > len(owners) {
		return nil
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
	if d, err := registry.Directory(ctx); err == nil && d.Node(id) != nil {
		return d.Node(id).Incarnation
	}
	return 0
}
