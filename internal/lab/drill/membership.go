package drill

import (
	"context"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// calmLimit is how long what takes nodes out waits until the owners of companies are complete.
const ownerWaitTimeout = 30 * time.Second

// moves says whether nodes come or go by the command, which takes as long as it takes.
func (c Command) changesMembership() bool { return c.Verb == "node add" || c.Verb == "node remove" }

// stretch has the plan stand still for a while: what nodes that come and go take does not count.
func (p *player) delayPlan(limit, by time.Duration) time.Duration {
	if p.times != nil {
		p.times.begin += by
	}
	if limit > 0 {
		limit += by
	}
	return limit
}

// calm waits, where owners change, until a fault takes out no more owners than it should (DRILL2, DRILL3): the place of a
// dead owner is empty until another has caught up. A fault that throws files away must not come before.
func (p *player) awaitOwners(ctx context.Context, c Command, later []Step) error {
	if !p.ownersChange || !c.takesOut() {
		return nil
	}
	damages := c.damages(later)
	ctx, cancel := context.WithTimeout(ctx, ownerWaitTimeout)
	defer cancel()
	for {
		look, done := context.WithTimeout(ctx, viewTimeout)
		companies, err := p.cluster.View.Companies(look)
		done()
		why := underReplicated(companies, len(p.state.Out(p.now())), damages)
		if err == nil && why == "" {
			return nil
		}
		if !wait.Sleep(ctx, pollInterval) {
			break
		}
	}
	if damages {
		return message.Errorf(message.Unavailable, "some companies still had too few owners after %v, so losing a disk could lose data", ownerWaitTimeout)
	}
	return nil
}

// takesOut says whether a command stops a node, or cuts it off.
func (c Command) takesOut() bool {
	return c.Verb == "kill" || c.Verb == "pause" || c.Verb == "partition" || c.Verb == "disk full"
}

// damages says whether a kill is followed by harm to the node's files.
func (c Command) damages(later []Step) bool {
	if c.Verb != "kill" {
		return false
	}
	for _, s := range later {
		if s.Command.ends() && s.Command.targets(c.Who[0]) {
			return s.Command.Wipe || s.Command.Verb == "corrupt"
		}
	}
	return false
}

// of says whether a command is about a node that was named before.
func (c Command) targets(w Who) bool {
	return len(c.Who) > 0 && c.Who[0].Victim == w.Victim && (w.Victim != 0 || c.Who[0].Node == w.Node)
}

// lacking says which company has fewer owners than it should have but for those that are out. A strict look
// forbids changes under way, too.
func underReplicated(companies []client.Company, out int, strict bool) string {
	for _, c := range companies {
		if c.Missing > out || strict && len(c.Moves) > 0 {
			return "company " + c.ID.String() + " is missing an owner"
		}
	}
	return ""
}

// refuse notes a command that must not be done.
func (p *player) refuse(c Command, err error) {
	p.failed[c.Who[0].Node] = true
	p.done = append(p.done, Done{At: p.now(), Until: p.now(), Command: c, Err: err})
}

// kind is what the command was in the end: a node that was dead for long was replaced.
func (d Done) kind(replaceAfter time.Duration) Kind {
	k := d.Command.Kind()
	if (k == Kill || k == Power && !d.Command.blocks()) && replaceAfter > 0 && d.Until-d.At > replaceAfter {
		return Replace
	}
	return k
}

// deadFor is how long the node of a kill, which is the first of some steps, will be dead; 0 if no end is there.
func deadFor(steps []Step) (d time.Duration) {
	c := steps[0].Command
	if c.For > 0 {
		return c.For
	}
	for _, s := range steps[1:] {
		d += s.After
		if s.Command.Verb == "revive" && s.Command.targets(c.Who[0]) {
			return d
		}
	}
	return 0
}

// known follows a script and refuses a node that is not there when it is named.
func checkNodesExist(steps []Step, s *State) error {
	for _, step := range steps {
		c := step.Command
		for _, w := range c.nodes() {
			if w.Victim == 0 && !s.has(w.Node) {
				return message.Errorf(message.NoSuchNode, "%s: node %s does not exist at that point in the script; the nodes are %s", c, w, nodeList(s.nodes))
			}
		}
		if c.changesMembership() && (len(c.Who) == 0 || c.Who[0].Victim == 0) {
			s.Do(0, c)
		}
		if len(s.nodes) == 0 {
			return message.Errorf(message.InvalidArgument, "%s: this would remove the last node; delete this line from the script", c)
		}
	}
	return nil
}

// nodeList shows numbers, as a range where there are no gaps.
func nodeList(nodes []message.NodeID) string {
	if n := len(nodes); n > 1 && int(nodes[n-1]-nodes[0]) == n-1 && slices.IsSorted(nodes) {
		return nodes[0].String() + " to " + nodes[n-1].String()
	}
	text := ""
	for i, n := range nodes {
		if i > 0 {
			text += ", "
		}
		text += n.String()
	}
	return text
}

// settle has a client go to a node that there is, when nodes have come or gone: its place among them is its number.
func (w *worker) followMembership(ctx context.Context) {
	nodes := w.work.nodes.Load()
	if nodes == nil || nodes == w.knownNodes || time.Now().Before(w.retry) {
		return
	}
	w.retry = time.Now().Add(time.Second) // a cluster that is broken has other things to do
	n := (*nodes)[w.index%len(*nodes)]
	if n != w.home {
		ctx, cancel := context.WithTimeout(ctx, w.timeout)
		defer cancel()
		heap, done, err := w.dial(ctx, n)
		if err != nil {
			return
		}
		w.close()
		w.heap, w.close, w.home, w.held = heap, done, n, heldLease{}
	}
	w.knownNodes, w.retry = nodes, time.Time{}
}
