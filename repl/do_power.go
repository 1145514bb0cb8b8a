package repl

import (
	"context"
	"fmt"
	"time"

	"dmalloc/internal/core/health"
	"dmalloc/message"
)

// powerSwitch is a launcher that can simulate power failures.
type powerSwitch interface {
	FailPower(ctx context.Context, id message.NodeID, machine bool) error
	FailPowerAll(ctx context.Context, off time.Duration) error
}

// failPower is `kill ID --power`.
func (s *Shell) failPower(ctx context.Context, id message.NodeID, lasts time.Duration, machine bool) (result, error) {
	p, ok := s.opt.Control.(powerSwitch)
	if !ok {
		return result{}, noControl("cut the power of")
	}
	return s.takeDown(ctx, id, "lost power", lasts, func(ctx context.Context, id message.NodeID) error { return p.FailPower(ctx, id, machine) })
}

// failAllPower is `kill all --power`.
func (s *Shell) failAllPower(c *call) (result, error) {
	off, err := c.lasting()
	if err != nil {
		return result{}, err
	}
	p, ok := s.opt.Control.(powerSwitch)
	if !ok {
		return result{}, noControl("cut the power of")
	}
	if err := s.confirm(c, "This will cut the power to all running nodes, restart them and wait for them to catch up. Nodes that are already dead are not restarted."); err != nil {
		return result{}, err
	}
	begin := s.now()
	c.meter.set("waiting for the nodes to restart and catch up")
	told := s.reportWaiting(c, "the restarted nodes wait", off, func(n health.Node) bool { return n.State != "dead" })
	err = p.FailPowerAll(c.ctx, off)
	told()
	if err != nil {
		return result{}, err
	}
	took := s.now().Sub(begin).Round(time.Millisecond)
	dead := s.deadNodes(c)
	if len(dead) == 0 {
		return result{text: fmt.Sprintf("all nodes lost power, restarted and caught up in %v\n", took)}, nil
	}
	text := fmt.Sprintf("all running nodes lost power, restarted and caught up in %v\n", took)
	for _, id := range dead {
		text += fmt.Sprintf("node %[1]s was already dead; run `revive %[1]s` to start it\n", id)
	}
	return result{text: text, fields: []field{{"already_dead", dead}}}, nil
}

// deadNodes lists the dead nodes, or none if the query fails. Like back, it refreshes the addresses of restarted nodes.
func (s *Shell) deadNodes(c *call) (dead []message.NodeID) {
	ctx, cancel := c.once()
	defer cancel()
	nodes, _ := s.adminHeap().Nodes(ctx)
	for _, n := range nodes {
		if n.State == "dead" {
			dead = append(dead, n.ID)
		}
	}
	return dead
}

// machines is a launcher that can take the mapd of a node along.
type machines interface {
	KillMachine(ctx context.Context, id message.NodeID) error
	PauseMachine(ctx context.Context, id message.NodeID) error
}

// downer is node, or with --machine the same for the node's machine.
func (s *Shell) downer(c *call, node func(context.Context, message.NodeID) error, machine func(machines, context.Context, message.NodeID) error) func(context.Context, message.NodeID) error {
	if !c.flag("--machine") {
		return node
	}
	return func(ctx context.Context, id message.NodeID) error {
		if m, ok := s.opt.Control.(machines); ok {
			return machine(m, ctx, id)
		}
		return noControl("reach the machine of")
	}
}
