package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
	"dmalloc/repl"
)

// powerSwitch is a launcher that can simulate power failures.
type powerSwitch interface {
	FailPower(ctx context.Context, id message.NodeID, machine bool) error
	FailPowerAll(ctx context.Context, off time.Duration) error
}

// failPower is `kill ID --power`.
func failPower(
	ctx context.Context, s *repl.Shell, c *repl.Call, ids []message.NodeID, duration time.Duration,
) (repl.Result, error) {
	p, ok := s.Options.Control.(powerSwitch)
	if !ok {
		return repl.Result{}, repl.NoLauncher("cut the power of")
	}
	return takeDown(ctx, s, c, ids, "lost power", duration, func(ctx context.Context, id message.NodeID) error {
		return p.FailPower(ctx, id, c.Flag("--machine"))
	})
}

// failAllPower is `kill all --power`.
func failAllPower(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	off, err := c.ForDuration()
	if err != nil {
		return repl.Result{}, err
	}
	p, ok := s.Options.Control.(powerSwitch)
	if !ok {
		return repl.Result{}, repl.NoLauncher("cut the power of")
	}
	const warning = "This will cut the power to all running nodes, restart them and wait for them to catch up. " +
		"Nodes that are already dead are not restarted."
	if err := s.Confirm(c, warning); err != nil {
		return repl.Result{}, err
	}

	begin := s.Now()
	defer showWork(s, c, "waiting for the nodes to restart and catch up")()
	stopReporting := reportWaiting(s, c, "the restarted nodes wait", off, func(n health.Node) bool { return n.State != "dead" })
	err = p.FailPowerAll(c.Ctx, off)
	stopReporting()
	if err != nil {
		return repl.Result{}, err
	}
	took := s.Now().Sub(begin)

	dead := deadNodes(s, c)
	text, fields := restarted(s, c, took, func(id message.NodeID) bool { return !slices.Contains(dead, id) })
	if len(dead) == 0 {
		return repl.Result{Text: "all nodes lost power, " + text + "\n", Fields: fields}, nil
	}
	text = "all running nodes lost power, " + text + "\n"
	for _, id := range dead {
		text += fmt.Sprintf("node %[1]s was already dead; run `revive %[1]s` to start it\n", id)
	}
	return repl.Result{Text: text, Fields: append([]repl.Field{{"already_dead", dead}}, fields...)}, nil
}

// deadNodes lists the dead nodes, or none if the query fails. Like refreshNodes, it updates the addresses of restarted nodes.
func deadNodes(s *repl.Shell, c *repl.Call) (dead []message.NodeID) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	nodes, _ := s.Options.Heap.Nodes(ctx)
	for _, n := range nodes {
		if n.State == "dead" {
			dead = append(dead, n.ID)
		}
	}
	return dead
}

// machines is a launcher that can stop a node together with its mapd process.
type machines interface {
	KillMachine(ctx context.Context, id message.NodeID) error
	PauseMachine(ctx context.Context, id message.NodeID) error
}

// stopFunc returns the action that kills or pauses a node. That is normally the function node, which affects only the node's
// process. With the flag --machine it is the method machine, which also affects the node's paging daemon (mapd).
func stopFunc(
	s *repl.Shell, c *repl.Call, node nodeAction, machine func(machines, context.Context, message.NodeID) error,
) nodeAction {
	if !c.Flag("--machine") {
		return node
	}
	return func(ctx context.Context, id message.NodeID) error {
		if m, ok := s.Options.Control.(machines); ok {
			return machine(m, ctx, id)
		}
		return repl.NoLauncher("reach the machine of")
	}
}
