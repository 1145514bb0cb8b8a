package drill

import (
	"context"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file handles drills in which nodes join, leave or are replaced: it delays faults while companies lack owners, validates
// the node IDs in a script, and moves the clients to the current members.

// ownerWaitTimeout is how long a fault that takes nodes out waits for companies to regain their owners.
const ownerWaitTimeout = 30 * time.Second

// changesMembership reports whether the command adds or removes a node. A plan cannot predict how long that takes.
func (c Command) changesMembership() bool { return c.Verb == "node add" || c.Verb == "node remove" }

// awaitOwners delays a fault until it would take out no more owners than allowed (DRILL2, DRILL3). The delay is needed because a
// company whose owners change has one owner too few until the new one has caught up. If the wait times out, awaitOwners returns
// an error only for a fault that destroys files, and any other fault goes ahead. later holds the steps that follow c.
func (p *player) awaitOwners(ctx context.Context, c Command, later []Step) error {
	if !p.ownersChange || !c.takesOut() {
		return nil
	}

	damages := c.damages(later) // c is a kill, and the node's files will be wiped or corrupted
	err := retryFor(ctx, ownerWaitTimeout, func() error {
		companies, err := within(ctx, viewTimeout, p.cluster.View.Companies)
		out := len(p.state.Out(p.now()))
		// A company is not ready if it lacks more owners than the script has taken out. Before files are destroyed, no change of
		// owners may be in progress either.
		notReady := func(c client.Company) bool {
			return c.Missing > out || (damages && len(c.Moves) > 0)
		}
		if err == nil && !slices.ContainsFunc(companies, notReady) {
			return nil
		}
		return message.Errorf(message.Unavailable,
			"some companies still had too few owners after %v, so losing a disk could lose data", ownerWaitTimeout)
	})
	if damages {
		return err
	}
	return nil
}

// takesOut reports whether the command stops a node or cuts it off. "kill all" is omitted, because DRILL2 exempts it.
func (c Command) takesOut() bool {
	return c.Verb == "kill" || c.Verb == "pause" || c.Verb == "partition" || c.Verb == "disk full"
}

// damages reports whether the command is a kill that is followed by a wipe or corruption of the node's files.
func (c Command) damages(later []Step) bool {
	if c.Verb != "kill" {
		return false
	}
	for _, s := range later {
		// The node's next revive, resume or corrupt (see ends) decides.
		if s.Command.ends() && s.Command.targets(c.Nodes[0]) {
			return s.Command.Wipe || s.Command.Verb == "corrupt"
		}
	}
	return false
}

// targets reports whether the command's first node is w. Victims are compared by their numbers. A NodeRef whose Victim is 0 is
// not a victim, and is compared by its node ID.
func (c Command) targets(w NodeRef) bool {
	if len(c.Nodes) == 0 {
		return false
	}
	first := c.Nodes[0]
	if w.Victim != 0 {
		return first.Victim == w.Victim
	}
	return first.Victim == 0 && first.Node == w.Node
}

// refuse records that a command was not run because it was unsafe. It marks the node as failed, so that player.do also skips
// the commands that would end this fault.
func (p *player) refuse(c Command, err error) {
	p.failed[c.Nodes[0].Node] = true
	p.done = append(p.done, Done{At: p.now(), Until: p.now(), Command: c, Err: err})
}

// kind returns the effective kind of the fault: a kill that lasted longer than replaceAfter counts as Replace.
func (d Done) kind(replaceAfter time.Duration) Kind {
	k := d.Command.Kind()
	killsOneNode := k == Kill || (k == Power && !d.Command.blocks()) // among power failures, blocks is true only for "kill all"
	longEnough := replaceAfter > 0 && d.Until-d.At > replaceAfter
	if killsOneNode && longEnough {
		return Replace
	}
	return k
}

// deadFor returns how long the kill in steps[0] keeps its node dead, or 0 if the node is never revived.
func deadFor(steps []Step) (d time.Duration) {
	c := steps[0].Command
	if c.For > 0 {
		return c.For
	}
	for _, s := range steps[1:] {
		d += s.After
		if s.Command.Verb == "revive" && s.Command.targets(c.Nodes[0]) {
			return d
		}
	}
	return 0
}

// checkNodesExist rejects a script that names a node that is not a member at that point, or removes the last node. s starts with
// the initial members, and is updated as the script adds and removes nodes.
func checkNodesExist(steps []Step, s *State) error {
	for _, step := range steps {
		c := step.Command
		for _, w := range c.nodes() {
			if w.Victim == 0 && !s.has(w.Node) {
				return message.Errorf(message.NoSuchNode,
					"%s: node %s does not exist at that point in the script; the nodes are %s", c, w, nodeList(s.nodes))
			}
		}

		// A victim is unknown until the script is played, so its removal cannot be applied here.
		namesVictim := len(c.Nodes) > 0 && c.Nodes[0].Victim != 0
		if c.changesMembership() && !namesVictim {
			s.Do(0, c)
		}
		if len(s.nodes) == 0 {
			return message.Errorf(message.InvalidArgument,
				"%s: this would remove the last node; delete this line from the script", c)
		}
	}
	return nil
}

// nodeList formats node IDs, as a range if they are consecutive.
func nodeList(nodes []message.NodeID) string {
	n := len(nodes)
	consecutive := n > 1 && int(nodes[n-1]-nodes[0]) == n-1 && slices.IsSorted(nodes)
	if consecutive {
		return nodes[0].String() + " to " + nodes[n-1].String()
	}
	return history.Join(nodes, ", ", message.NodeID.String)
}

// followMembership reconnects a worker after a membership change. The workers are spread over the current nodes by their indexes.
// If this worker's node is no longer w.home, to which it is connected, it dials the new one. After a failure, it keeps the old
// connection, and does not try again before w.retry.
func (w *worker) followMembership(ctx context.Context) {
	nodes := *w.work.nodes.Load()
	n := nodes[w.index%len(nodes)]
	if n == w.home || time.Now().Before(w.retry) {
		return
	}

	w.retry = time.Now().Add(time.Second) // do not flood a failing cluster with dials
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	heap, done, err := w.dial(ctx, n)
	if err != nil {
		return
	}

	w.close()
	w.heap = heap
	w.close = done
	w.home = n
	w.held = heldLease{} // the lease belonged to the previous node
	w.retry = time.Time{}
}
