package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/lockdrill"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The player runs the steps of a script one after the other. In a plan, a command names victims, such as "the leader of company
// 2", which the player resolves to node IDs shortly before it runs the command. It records the resolved commands as a new
// script, so that the run can be replayed.

// Unrecovered is the check that fails when a node refuses its own files after a power failure.
const Unrecovered = "restart"

// Done records a command that was run, successfully or not.
type Done struct {
	At      time.Duration // since the run began
	Until   time.Duration // when its fault ended, as far as the script shows; otherwise At
	Command Command
	Err     error
}

// player plays a script: it waits, resolves victims, runs the commands and records them. One goroutine owns it.
type player struct {
	cluster Cluster
	now     func() time.Duration   // the time since the run began
	say     func(string)           // prints a line for the user
	state   *State                 // the members and active faults, as inferred from the commands so far
	victims map[int]message.NodeID // the node that was chosen for each victim number
	// failed has the nodes whose last fault could not be injected, so that do skips the commands that would end it. A node is
	// added by do or refuse. It is removed when it becomes a new victim, and by the final heal.
	failed map[message.NodeID]bool

	// The record of the run.
	done            []Done            // the outcome of each command, for the checker and the report
	steps           []Step            // the commands as they were sent, with their real pauses: the script for a replay
	restartFailures []history.Finding // nodes that did not start after a power failure
	last            time.Duration     // when the previous command returned, from which the next pause counts

	// Optional parts.
	times        *timetable             // nil when playing a given script rather than a plan
	ownersChange bool                   // owners may change during the run, so faults that take nodes out wait in awaitOwners
	onMembership func([]message.NodeID) // receives the new members after a node was added or removed; may be nil
	locks        *lockdrill.Workload    // nil if no program uses locks
}

const (
	commandTimeout = 90 * time.Second // a revive that copies all data takes the longest
	viewTimeout    = time.Second      // for asking which node leads
)

// play runs the steps until they are finished or ctx ends. A plan, but not a given script, also stops after limit.
func (p *player) play(ctx context.Context, steps []Step, limit time.Duration) {
	isPlan := p.times != nil
	p.last = p.now()
	for i, s := range steps {
		// Wait until the step is due. A plan follows its timetable. A given script keeps each pause in full even after a slow
		// command, so that a fault with --for has expired before the next starts.
		pause := s.After
		c := s.Command
		if isPlan {
			due := p.times.due(s)
			c = p.resolve(ctx, c) // before the pause, because finding the leader is slow on a busy machine
			pause = due - p.now()
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
		if isPlan && p.now()-p.times.begin > limit {
			return
		}
		if c.Verb == "" { // the step only waits
			continue
		}

		// Run the command. A command that takes nodes out could lose data while a company lacks owners, so awaitOwners first
		// waits until none does. If that wait fails, refuse records the command as not injected.
		//
		// The calls of resolve are for a given script, which may have victims too. A plan's command was resolved above.
		at := p.now()
		var waited time.Duration // the time spent on membership: in awaitOwners, and in a command that adds or removes a node
		if err := p.awaitOwners(ctx, c, steps[i+1:]); err != nil {
			p.refuse(p.resolve(ctx, c), err)
		} else {
			waited = p.now() - at
			p.do(ctx, p.resolve(ctx, c))
			if c.changesMembership() {
				waited = p.now() - at
			}
		}

		if isPlan {
			p.times.begin += waited // membership changes do not use up the time of a plan
			p.times.done(s.Command, p.now())
		}
	}
}

// do runs one command, records its outcome, and updates p.state. If a revived node rejects its files, do revives it again with
// --wipe.
func (p *player) do(ctx context.Context, c Command) {
	if c.ends() && p.failed[c.Nodes[0].Node] { // c is a revive, a resume or a corrupt of files
		return // the fault was never injected
	}

	// This block serves the workload of package lockdrill. Its programs lose their locks if the fault hits the node's mapd too
	// (Machine), or lasts so long that other nodes take the locks over. Such a fault should hit a holder, so Trap first makes a
	// program on the affected nodes keep a lock, for the time machineOutage.
	out := p.state.outOf(c) // the nodes that c takes out
	mayLoseLocks := c.Machine || c.For > lockTakeover
	if p.locks != nil && out != nil && mayLoseLocks {
		p.locks.Trap(ctx, out, machineOutage)
	}

	// Run the command, and handle the failures that a revive can have.
	at := p.now()
	err := p.run(ctx, c)
	switch {
	case err == nil:
	case c.Verb == "revive" && message.CodeOf(err) == message.AlreadyAlive:
		// The node already runs, which is no failure. Either a full disk did not stop it, or this is a replay. The next case
		// records two revives, without and with --wipe, and in a replay the first of them may succeed.
		err = nil
	case c.Verb == "revive" && !c.Wipe && message.CodeOf(err) == message.Corrupt:
		// The node rejects its files. That is a bug if it has only lost power. Either way it must run again.
		if p.state.onlyLostPower(c.Nodes[0].Node) {
			text := fmt.Sprintf("after a power failure, %v", err)
			p.restartFailures = append(p.restartFailures, history.Finding{Check: Unrecovered, Text: text})
		}
		p.say(fmt.Sprintf("%s: %v; deleting the node's files", c, err))
		c.Wipe = true
		err = p.run(ctx, c)
	case len(c.Nodes) == 1: // a command for one node has failed
		p.failed[c.Nodes[0].Node] = true
	}

	// Record the outcome. For most commands, spans fills in later when the fault ended.
	until := at
	if c.blocks() {
		until = p.now()
	}
	p.done = append(p.done, Done{At: at, Until: until, Command: c, Err: err})

	// Update the state.
	switch {
	case c.Verb == "kill all":
		p.afterBlackout(ctx, err)
	case err == nil:
		p.state.Do(p.now(), c)
		if c.changesMembership() && p.onMembership != nil {
			p.onMembership(slices.Clone(p.state.nodes))
		}
	}
}

// blocks reports whether the command returns only when its effect is over. "kill all" is the power failure of all nodes, which
// also starts them again.
func (c Command) blocks() bool { return c.changesMembership() || c.Verb == "kill all" }

// afterBlackout updates the state after a power failure of all nodes. err is the result of that command. If it failed, it is
// unknown which nodes restarted, so afterBlackout revives every node that no other fault keeps out.
func (p *player) afterBlackout(ctx context.Context, err error) {
	for _, n := range p.state.nodes {
		p.state.end(n, "pause") // a paused node now has a new process, which runs
		if err != nil && !slices.Contains(p.state.Out(p.now()), n) {
			// The state learns nothing from a failed command. Mark the node as dead, so that it counts as out, and is revived
			// by the final heal, if the revive below fails too.
			p.state.Do(p.now(), Command{Verb: "kill", Nodes: []NodeRef{nodeRef(n)}, Power: true})
			p.do(context.WithoutCancel(ctx), Command{Verb: "revive", Nodes: []NodeRef{nodeRef(n)}})
		}
	}
}

// run executes one command and appends it to the recorded script.
func (p *player) run(ctx context.Context, c Command) error {
	at := p.now()
	pause := max(0, at-p.last).Round(time.Millisecond)
	p.steps = append(p.steps, Step{After: pause, Command: c})

	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	p.say(c.String())
	err := p.cluster.Faults.Do(ctx, c.String())
	p.last = p.now()
	return err
}

// resolve replaces the victims in a command with node IDs. A victim's node is chosen at its first mention, and stays the same
// for all later commands.
func (p *player) resolve(ctx context.Context, c Command) Command {
	out := p.state.Out(p.now())
	var taken []message.NodeID // nodes that this command already names

	resolveAll := func(refs []NodeRef) (resolved []NodeRef) {
		for _, w := range refs {
			if w.Victim != 0 {
				if _, chosen := p.victims[w.Victim]; !chosen {
					p.victims[w.Victim] = p.choose(ctx, w, out, taken)
					delete(p.failed, p.victims[w.Victim]) // this is a new fault, whatever became of the node's last one
				}
				w = nodeRef(p.victims[w.Victim])
			}
			taken = append(taken, w.Node)
			resolved = append(resolved, w)
		}
		return resolved
	}

	c.Nodes = resolveAll(c.Nodes)
	c.Groups = slices.Clone(c.Groups)
	for i, g := range c.Groups {
		c.Groups[i] = resolveAll(g)
	}

	// In a partition, Rest stands for a group of all nodes that the command does not name. It is the last group, or the first if
	// Inward is set: a one-way partition then cuts the traffic from the rest to the named nodes.
	if c.Rest {
		var rest []NodeRef
		for _, n := range p.state.nodes {
			if !slices.Contains(taken, n) {
				rest = append(rest, nodeRef(n))
			}
		}
		if c.Inward {
			c.Groups = slices.Insert(c.Groups, 0, rest)
		} else {
			c.Groups = append(c.Groups, rest)
		}
		c.Rest = false
		c.Inward = false
	}
	return c
}

// choose resolves a victim to a node. It goes by the victim's role if it can, and otherwise uses the victim's number as an index
// into the members. It avoids the nodes in taken, which the same command already names, and those in out unless no
// others are left.
func (p *player) choose(ctx context.Context, w NodeRef, out, taken []message.NodeID) message.NodeID {
	free := func(n message.NodeID) bool {
		return p.state.has(n) && !slices.Contains(out, n) && !slices.Contains(taken, n)
	}

	if w.Role == Leader || w.Role == Backup { // the leader, or a follower, of the company w.Company
		companies, _ := within(ctx, viewTimeout, p.cluster.View.Companies) // on failure, choose by number
		for _, c := range companies {
			if c.ID != w.Company {
				continue
			}
			if w.Role == Leader && c.Leader != nil && free(*c.Leader) {
				return *c.Leader
			}

			// Choose a follower, also for a leader that is unknown or not free.
			for i := range c.Owners { // the victim's number says where to start, so that victims differ
				n := c.Owners[(i+w.Victim)%len(c.Owners)]
				if free(n) && (c.Leader == nil || n != *c.Leader) {
					return n
				}
			}
		}
	}

	nodes := p.state.nodes
	if w.Role == Newest { // the node that joined last, which has the highest ID
		for _, n := range slices.Backward(nodes) {
			if free(n) {
				return n
			}
		}
	}

	// Choose by number. The second pass accepts nodes that are out.
	for _, avoid := range [][]message.NodeID{slices.Concat(out, taken), taken} {
		for i := range nodes {
			if n := nodes[(i+w.Victim)%len(nodes)]; !slices.Contains(avoid, n) {
				return n
			}
		}
	}
	return nodes[w.Victim%len(nodes)]
}

// healAll ends all active faults.
func (p *player) healAll(ctx context.Context) {
	clear(p.failed) // so that do skips none of these commands
	for _, c := range p.state.HealCommands() {
		p.do(ctx, c)
	}
}

// spans returns the commands that were run, with the end time of each fault filled in.
func (p *player) spans() []Done {
	for i := range p.done {
		d := &p.done[i]
		// Moving the registers is not a fault, and no command ends a flip in memory. For a command that blocks, do has set
		// Until already.
		if d.Command.Verb == "reg spread" || d.Command.Memory || d.Command.blocks() {
			continue
		}
		if d.Command.For > 0 {
			d.Until = d.At + d.Command.For
			continue
		}
		for _, e := range p.done[i+1:] {
			if e.Command.endsFaultOf(d.Command) {
				d.Until = e.At
				break
			}
		}
	}
	return p.done
}

// endsFaultOf reports whether c ends the fault that an earlier command started.
func (c Command) endsFaultOf(earlier Command) bool {
	switch c.Verb {
	case "heal":
		return !needsRevive(earlier.Verb) // a heal does not restart a node that was killed, corrupted or out of disk space
	case "revive", "resume":
		// A revive or resume ends only the faults that stop its node. Others, such as a slow disk, last until a heal. An earlier
		// `revive --wipe` also counts as a fault, of kind Wipe, which lasts until the node's next revive.
		sameNode := len(earlier.Nodes) == 1 && earlier.Nodes[0] == c.Nodes[0]
		paused := earlier.Verb == "pause"
		revived := c.Verb == "revive" && (needsRevive(earlier.Verb) || earlier.Wipe)
		return sameNode && (paused || revived)
	}
	return false
}

// Kind returns the kind of fault that the command starts, or "" if it only ends one.
func (c Command) Kind() Kind {
	switch {
	case c.Verb == "revive" && c.Wipe:
		return Wipe
	case c.Memory:
		return Memory
	case c.Machine:
		return Machine
	case c.Power:
		return Power
	case c.OneWay:
		return OneWay
	}
	f, _ := syntaxOf(c.Verb)
	return f.kind
}

// findings reports the failed commands, and the nodes that did not restart after a power failure.
func (p *player) findings() []history.Finding {
	out := slices.Clone(p.restartFailures)
	for _, d := range p.done {
		if d.Err != nil && !errors.Is(d.Err, context.Canceled) { // an interrupted drill fails anyway
			text := fmt.Sprintf("cannot run `%s`: %v", d.Command, d.Err)
			out = append(out, history.Finding{Check: history.NotInject, Text: text})
		}
	}
	return out
}
