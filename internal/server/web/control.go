package web

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// ordered is the answer when a node's process was told something.
type ordered struct {
	Node message.NodeID `json:"node"`
	MS   int64          `json:"ms"` // how long it took
}

// downed is the answer when a node was killed or frozen: also who leads now what it led.
type downed struct {
	ordered
	client.Failover
}

var nodeCodes = []message.Code{message.NoSuchNode, message.AlreadyDead, message.AlreadyAlive, message.Unsupported}

func controlRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/nodes/{id}/kill", name: "kill", scope: full, unkeyed: launcherState, about: "kill a node's process with SIGKILL, and report the new leaders of the companies it led",
			body:   []field{backAfter, byPower},
			status: http.StatusOK, answer: downed{}, codes: nodeCodes, handle: (*call).kill},
		{method: "POST", path: "/v1/nodes/{id}/revive", name: "revive", scope: full, unkeyed: launcherState, about: "restart a node that is down, and wait until it has caught up",
			status: http.StatusOK, answer: ordered{}, codes: nodeCodes, patience: maxTimeout, handle: (*call).revive},
		{method: "POST", path: "/v1/nodes/{id}/pause", name: "pause", scope: full, unkeyed: launcherState, about: "pause a node's process with SIGSTOP, and report the new leaders of the companies it led",
			body:   []field{backAfter},
			status: http.StatusOK, answer: downed{}, codes: nodeCodes, handle: (*call).pause},
		{method: "POST", path: "/v1/nodes/{id}/resume", name: "resume", scope: full, unkeyed: launcherState, about: "resume a paused node with SIGCONT",
			status: http.StatusOK, answer: ordered{}, codes: nodeCodes, handle: (*call).resume},
	}
}

// node is the node in the path.
func (c *call) node() (message.NodeID, error) {
	n, err := strconv.ParseUint(c.vars[0], 10, 32)
	if err != nil {
		return 0, message.Errorf(message.InvalidArgument, "invalid node id %s; GET /v1/nodes lists the nodes", message.Quote(c.vars[0]))
	}
	if n >= message.MaxNodes {
		return 0, message.Errorf(message.NoSuchNode, "node %d does not exist; GET /v1/nodes lists the nodes", n)
	}
	return message.NodeID(n), nil
}

// launched refuses what only a launcher can do where there is none.
func (c *call) launched() error {
	if c.s.cfg.Control == nil {
		return message.Errorf(message.Unsupported, "this cluster has no launcher, which is required to control node processes; start the cluster with `dmalloc up`")
	}
	return nil
}

// order has the launcher do something to the process of the node in the path.
func (c *call) order(what func(client.Launcher, context.Context, message.NodeID) error) error {
	n, err := c.node()
	if err != nil {
		return err
	}
	if _, err := c.object(); err != nil {
		return err
	}
	if err := c.launched(); err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	begin := time.Now()
	if err := what(c.s.cfg.Control, ctx, n); err != nil {
		return err
	}
	return c.json(http.StatusOK, ordered{n, time.Since(begin).Milliseconds()})
}

// backAfter is the member of kill and pause that says when the node is brought back.
var backAfter = field{"for", text, may, "revive or resume the node after this duration, such as 5s (default: never)"}

// byPower is the member of kill that makes it a power failure.
var byPower = field{"power", flag, may, "simulate a power failure: writes that the node has not fsynced are dropped or torn"}

func (c *call) kill() error  { return c.orderFor(client.Launcher.Kill) }
func (c *call) pause() error { return c.orderFor(client.Launcher.Pause) }

// failPower is Kill by a power failure.
func failPower(control client.Launcher, ctx context.Context, id message.NodeID) error {
	p, ok := control.(interface {
		FailPower(ctx context.Context, id message.NodeID, machine bool) error
	})
	if !ok {
		return message.Errorf(message.Unsupported, "this launcher cannot simulate a power failure; omit the field power")
	}
	return p.FailPower(ctx, id, false)
}

// orderFor takes a node out, and has it brought back after the time in the body, which may be empty.
func (c *call) orderFor(what func(client.Launcher, context.Context, message.NodeID) error) error {
	n, err := c.node()
	if err != nil {
		return err
	}
	lasts, power, err := c.backAsked()
	if power {
		what = failPower
	}
	if err == nil {
		err = c.launched()
	}
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	begin := time.Now()
	after, err := c.s.cfg.Heap.Failover(ctx, n, func(ctx context.Context) error {
		if err := what(c.s.cfg.Control, ctx, n); err != nil || lasts == 0 {
			return err
		}
		if err := c.s.cfg.Control.Return(ctx, n, lasts); err != nil {
			return fmt.Errorf("node %s is down, but its automatic return could not be scheduled: %w", n, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, downed{ordered{n, time.Since(begin).Milliseconds()}, after})
}

// backAsked reads the body of kill and pause, which may be empty.
func (c *call) backAsked() (lasts time.Duration, power bool, err error) {
	if c.r.ContentLength == 0 {
		return 0, false, nil
	}
	got, release, err := c.members()
	if err != nil {
		return 0, false, err
	}
	defer release()
	if v := got[byPower.name]; v != nil {
		if power = string(v) == "true"; !power && string(v) != "false" {
			return 0, false, byPower.wrong(v)
		}
	}
	lasts, err = c.lasts(backAfter, got)
	return lasts, power, err
}

func (c *call) resume() error { return c.order(client.Launcher.Resume) }

func (c *call) revive() error {
	return c.order(func(control client.Launcher, ctx context.Context, id message.NodeID) error {
		return control.Revive(ctx, id, false, func(string) {}) // HTTP has nowhere to show progress
	})
}
