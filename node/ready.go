package node

import (
	"context"
	"sync"
	"time"

	"dmalloc/election"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// leaderlessTimeout is how long a starting node waits for a company without a leader. The company's majority may be down, and this
// node may be the first of several to restart.
const leaderlessTimeout = 3 * time.Second

// Ready waits until this node has caught up in each of its companies that has a majority.
func (n *Node) Ready(ctx context.Context) error {
	for n.addedLater() && !n.startRecorded() || n.cfg.Join && (!n.addedLater() || n.cfg.Incarnation > 0) && n.joining() { // wait until its replicas are assigned and promoted
		select {
		case <-time.After(busyInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	founding, patience := n.identity.Boot == 1 && !n.cfg.Join && !n.addedLater(), leaderlessTimeout
	if founding { // all owners are starting, so the first election succeeds, however long the election timeout is
		patience = max(patience, 5*n.cfg.Settings.ElectionTimeout())
	}
	for _, r := range n.owners.Replicas() {
		for {
			short, cancel := context.WithTimeout(ctx, patience)
			err := r.CatchUp(short)
			cancel()
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err == nil || n.owners.Replica(r.ID) != r { // the replica may have been replaced while the node was down
				break
			}
			_, busy := n.owners.Progress() // a replica that is still loading can know no leader
			if _, _, known := r.Leader(); !known && !busy {
				break
			}
		}
	}
	n.loaded.Store(true)
	short, cancel := context.WithTimeout(ctx, leaderlessTimeout)
	defer cancel()
	n.awaitStartRecorded(short) // the directory may have no majority
	n.resources.AwaitMemory(short)
	if founding {
		n.balanceInitialLeaders(ctx)
	}
	return nil
}

// Rejoin waits until another node can be stopped safely: this one votes in all its companies, has caught up in each, and
// is reachable for clients that had found it down. Unlike Ready, it waits for companies without a majority. A node without
// a launcher is not ready until Rejoin has returned nil.
func (n *Node) Rejoin(ctx context.Context) error {
	if n.awaitStartRecorded(ctx); n.identity.Boot > 1 || n.cfg.Incarnation > 0 {
		wait.Sleep(ctx, transport.RedialWithin-time.Since(n.started))
	}
	for _, r := range n.owners.Replicas() {
		// A replica that was replaced while the node was down never catches up, but is deleted.
		for ctx.Err() == nil && n.owners.Replica(r.ID) == r && r.CatchUp(ctx) != nil {
			wait.Sleep(ctx, busyInterval)
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	n.starting.Store(false)
	return nil
}

// unready returns the reason for which /readyz fails, or nil.
func (n *Node) unready() error {
	if n.stopping.Load() {
		return message.Errorf(message.Unavailable, "the node is shutting down")
	}
	err := n.checkLeaders()
	if err == nil && n.starting.Load() {
		return message.Errorf(message.Unavailable, "the node is catching up with the cluster")
	}
	return err
}

// joining reports whether a node that lost its disk has yet to become a voter in all its companies and a replica of its registers.
func (n *Node) joining() bool {
	d := n.directory.Load()
	if me := d.Node(n.cfg.ID); me == nil || me.Incarnation != n.cfg.Incarnation {
		return true
	}
	for _, c := range d.Companies {
		for _, o := range c.Owners {
			if o.Node == n.cfg.ID && o.Joining {
				return true
			}
		}
	}
	for _, m := range d.Registers.Members {
		if m.Node == n.cfg.ID && m.Incarnation != n.cfg.Incarnation {
			return true
		}
	}
	return false
}

const (
	initialBalanceTimeout  = 500 * time.Millisecond // the time that a first start may spend on balancing leadership
	initialBalanceInterval = 25 * time.Millisecond
)

// balanceInitialLeaders transfers the companies that this node leads to their preferred owners, the first ones in the directory.
// Elections have random winners, and leaders do more work than followers. It runs only once, in a new cluster. Afterward, `lead`,
// failures and membership changes move the leadership.
func (n *Node) balanceInitialLeaders(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, max(initialBalanceTimeout, n.cfg.Settings.ElectionTimeout()))
	defer cancel()
	for {
		mine := 0
		var transfers sync.WaitGroup
		for _, r := range n.owners.Replicas() {
			c := n.directory.Load().Company(r.ID)
			if first := c.Owners[0]; r.Leads() && !ownedByMaster(n.directory.Load(), c) && first.Node != n.cfg.ID && !first.Joining {
				mine++
				transfers.Go(func() { _ = r.HandOver(ctx, first, election.Rebalance, n.documents.Hold) }) // the next round retries a failure
			}
		}
		transfers.Wait()
		select {
		case <-time.After(initialBalanceInterval):
		case <-ctx.Done():
			return
		}
		if mine == 0 {
			return
		}
	}
}

// checkLeaders returns an error that lists the local replicas' companies without a known leader, or nil if there are none.
func (n *Node) checkLeaders() error {
	var ids []string
	for _, r := range n.owners.Replicas() {
		if _, _, known := r.Leader(); !known {
			ids = append(ids, r.ID.String())
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return message.Errorf(message.Unavailable, "companies without a leader: %v", ids)
}
