package node

import (
	"context"
	"time"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// A node that has started can be ready in three senses:
//
//	Ready    waits until it has caught up wherever that is possible; it does not wait for companies without a majority
//	Rejoin   waits until the cluster can rely on it again, so that another node may be stopped
//	unready  says at any time why /readyz fails
//
// A node's "copies" are the data that it has to fetch after its start, such as replicas, registers and snapshots.

// leaderlessTimeout is how long a starting node waits for a company without a leader. The company's majority may be down, and this
// node may be the first of several to restart.
const leaderlessTimeout = 3 * time.Second

// Ready waits until this node has caught up in each of its companies that has a majority.
func (n *Node) Ready(ctx context.Context) error {
	ctx = wait.WithAllowance(ctx, n.latency.Allowance) // wait.Within then extends its timeouts for a slow network or disk

	// Wait until a new node is in the directory, and until a node that lost its disk votes again.
	for (n.addedLater() && !n.startRecorded()) || n.joining() {
		if !wait.Sleep(ctx, busyInterval) {
			return ctx.Err()
		}
	}

	founding := n.founding.Load() // this is the first start of a new cluster
	patience := leaderlessTimeout
	if founding { // all owners are starting, so the first election succeeds, however long the election timeout is
		patience = max(patience, 5*n.cfg.Settings.ElectionTimeout())
	}
	for _, r := range n.owners.Replicas() {
		if err := n.awaitCaughtUp(ctx, r, patience); err != nil {
			return err
		}
	}
	n.loaded.Store(true) // tells adjustMemory that the loading is over

	// The remaining waits share one short timeout, and the node is ready even if they time out.
	short, cancel := wait.Within(ctx, leaderlessTimeout)
	defer cancel()
	n.awaitStartRecorded(short)    // the directory may have no majority
	n.resources.AwaitMemory(short) // until the directory has the --memory of this start
	n.awaitCopies(short)           // a long transfer must not delay the start of a cluster
	if founding {
		n.transfers.BalanceInitial(ctx) // spreads the leaders, which the first elections have chosen at random
	}
	return nil
}

// awaitCaughtUp waits until a replica has caught up, or its company is found to have no leader. Each attempt lasts for patience.
// It fails only if ctx ends.
func (n *Node) awaitCaughtUp(ctx context.Context, r *owner.Replica, patience time.Duration) error {
	for !r.Held() { // under `raft hold`, a replica makes no progress by itself
		short, cancel := wait.Within(ctx, patience)
		err := r.CatchUp(short)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil || n.owners.Replica(r.ID) != r { // a replica that was replaced while the node was down is deleted instead
			return nil
		}
		if r.Withdrawal() != nil { // its repair may have to wait for other nodes, and the status reports it
			return nil
		}

		// Give up if the company has no leader. A replica that is still loading (busy) cannot know of one yet.
		_, busy := n.owners.Progress()
		if _, _, known := r.Leader(); !known && !busy {
			return nil
		}
	}
	return nil
}

// Rejoin waits until another node can be stopped safely: this one votes in all its companies, has caught up in each, has its
// copies, and is reachable for clients that had found it down. Unlike Ready, it waits for companies without a majority.
// A node without a launcher is not ready until Rejoin has returned nil.
func (n *Node) Rejoin(ctx context.Context) error {
	n.awaitStartRecorded(ctx)
	if restarted := n.identity.Boot > 1 || n.cfg.Incarnation > 0; restarted { // clients may have found it down
		wait.Sleep(ctx, transport.RedialWithin-time.Since(n.started)) // until all of them have tried to connect again
	}

	for _, r := range n.owners.Replicas() {
		n.rejoinCompany(ctx, r)
	}

	if ctx.Err() != nil {
		return ctx.Err()
	}
	n.starting.Store(false) // from now on, only missing copies make unready say that the node is catching up
	n.awaitCopies(ctx)
	return ctx.Err()
}

// rejoinCompany waits until a replica has caught up, or until ctx is done.
func (n *Node) rejoinCompany(ctx context.Context, r *owner.Replica) {
	waiting := n.beginWait("company " + r.ID.String())
	// A replica that was replaced while the node was down never catches up, but is deleted.
	for ctx.Err() == nil && n.owners.Replica(r.ID) == r {
		attempt, cancel := wait.Within(wait.WithAllowance(ctx, n.latency.Allowance), firstWaitReport)
		err := r.CatchUp(attempt)
		cancel()
		if err == nil {
			return
		}

		if leader, _, known := r.Leader(); known {
			waiting.failed("this replica has not caught up with its leader, node " + leader.String())
		} else {
			waiting.failed("this replica knows no leader")
		}
		wait.Sleep(ctx, busyInterval)
	}
}

// unready returns the reason why /readyz fails, or nil. It begins with the checks that need no answer from another node.
func (n *Node) unready() error {
	if n.stopping.Load() {
		return message.Errorf(message.Unavailable, "the node is shutting down")
	}
	if item := n.stillCopying(); item != "" {
		return message.Errorf(message.Unavailable, "the node is catching up with the cluster: it is still copying %s", item)
	}
	if n.starting.Load() {
		return message.Errorf(message.Unavailable, "the node is catching up with the cluster")
	}
	if why := n.unreliable(); why != "" {
		return message.Errorf(message.Unavailable, "%s; run `status` for advice", why)
	}
	return nil
}

// stillCopying names something that the node has to fetch after its start, or returns "" if there is nothing. From then on it
// always returns "", because a node that serves requests must not become unready when a company moves to it.
func (n *Node) stillCopying() string {
	if n.copied.Load() {
		return ""
	}
	// The replicas come first, because they determine what the other services should have.
	for _, m := range append(n.missingReplicas(), n.services.Missing()...) {
		if m.Copying() { // they are being fetched, so they are worth waiting for
			return m.Items[0]
		}
	}
	n.copied.Store(true)
	return ""
}

// awaitCopies waits until the node has nothing left to fetch after its start, or until ctx is done.
func (n *Node) awaitCopies(ctx context.Context) {
	waiting := n.beginWait("its copies")
	for item := n.stillCopying(); item != ""; item = n.stillCopying() {
		waiting.failed("it is still copying " + item)
		if !wait.Sleep(ctx, busyInterval) {
			return
		}
	}
}

// missingReplicas reports whether a starting node still lacks Raft replicas or registers, and describes them for the user.
// Registers include the signed ones and those that store the modules of jobs. Each service reports its other data itself.
func (n *Node) missingReplicas() []message.MissingCopies {
	switch {
	case !n.startRecorded(): // no service knows yet what it should have
		return []message.MissingCopies{{Items: []string{"the directory"}}}
	case !n.copied.Load() && n.joining():
		return []message.MissingCopies{{Items: []string{"its companies and registers"}}}
	}
	return nil
}

// joining reports whether a node that lost its disk has yet to become a voter in all its companies and a replica of its registers.
func (n *Node) joining() bool {
	// Config.Join is set both for a node that lost its disk and for a newly added one. The latter has nothing to get back.
	newcomer := n.addedLater() && n.cfg.Incarnation == 0
	if !n.cfg.Join || newcomer {
		return false
	}

	d := n.directory.Load()
	if me := d.Node(n.cfg.ID); me == nil || me.Incarnation != n.cfg.Incarnation { // d does not know of the new disk yet
		return true
	}
	for _, c := range d.Companies {
		for _, o := range c.Owners {
			held := n.faults.held.Load()
			underHold := held != nil && *held == c.ID // under `raft hold`, it joins only by the user's steps, so do not wait
			if o.Node == n.cfg.ID && o.Joining && !underHold {
				return true
			}
		}
	}
	for _, m := range d.Registers.Members {
		if m.Node == n.cfg.ID && m.Incarnation != n.cfg.Incarnation { // the registers still list the lost disk
			return true
		}
	}
	return false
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
