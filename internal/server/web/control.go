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

// nodeResult is the answer when a node's process was told something.
type nodeResult struct {
	Node message.NodeID `json:"node"`
	MS   int64          `json:"ms"` // how long it took
}

// stopResult is the answer when a node was killed or frozen: also who leads now what it led.
type stopResult struct {
	nodeResult
	client.Failover
}

var nodeCodes = []message.Code{message.NoSuchNode, message.AlreadyDead, message.AlreadyAlive, message.Unsupported}

// launcherState is why these routes take no Idempotency-Key.
const launcherState = "nodes and faults are managed by the launcher, which has no replicated log in which to store keys"

func controlRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/nodes/{id}/kill", name: "kill", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "kill a node's process with SIGKILL, and report the new leaders of the companies it led",
			body:        []field{downtimeField, powerField},
			requestName: "KillNodeRequest", status: http.StatusOK, codes: nodeCodes, handler: handle(decodeKill, stopNode)},
		{method: "POST", path: "/v1/nodes/{id}/revive", name: "revive", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "restart a node that is down, and wait until it has caught up",
			status: http.StatusOK, codes: nodeCodes, timeout: maxTimeout, handler: handle(decodeNode, revive)},
		{method: "POST", path: "/v1/nodes/{id}/pause", name: "pause", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "pause a node's process with SIGSTOP, and report the new leaders of the companies it led",
			body:        []field{downtimeField},
			requestName: "PauseNodeRequest", status: http.StatusOK, codes: nodeCodes, handler: handle(decodePause, stopNode)},
		{method: "POST", path: "/v1/nodes/{id}/resume", name: "resume", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "resume a paused node with SIGCONT",
			status: http.StatusOK, codes: nodeCodes, handler: handle(decodeNode, resume)},
	}
}

// nodeInPath returns the node that the path names.
func nodeInPath(d *decoder) message.NodeID {
	n, err := strconv.ParseUint(d.vars[0], 10, 32)
	if err != nil {
		d.invalidf("invalid node id %s; GET /v1/nodes lists the nodes", message.Quote(d.vars[0]))
	} else if n >= message.MaxNodes {
		d.check(message.Errorf(message.NoSuchNode, "node %d does not exist; GET /v1/nodes lists the nodes", n))
	}
	return message.NodeID(n)
}

// requireLauncher refuses the request if the cluster has no launcher.
func requireLauncher(d *decoder) none {
	if d.config().Control == nil {
		d.check(message.Errorf(message.Unsupported, "this cluster has no launcher, which is required to control node processes; start the cluster with `dmalloc up`"))
	}
	return none{}
}

func decodeNode(d *decoder) message.NodeID {
	id := nodeInPath(d)
	noBody(d)
	requireLauncher(d)
	return id
}

// downtimeField is the member of kill and pause that says when the node is brought back.
var downtimeField = field{name: "for", kind: Text, example: `"5s"`, about: "revive or resume the node after this duration, such as 5s (default: never)"}

// powerField is the member of kill that makes it a power failure.
var powerField = field{name: "power", kind: Bool, about: "simulate a power failure: writes that the node has not fsynced are dropped or torn"}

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

// stopRequest kills or pauses a node.
type stopRequest struct {
	node     message.NodeID
	stop     func(client.Launcher, context.Context, message.NodeID) error
	downtime time.Duration // 0 leaves the node down
}

func decodeKill(d *decoder) stopRequest {
	return decodeStop(d, stopRequest{stop: client.Launcher.Kill})
}
func decodePause(d *decoder) stopRequest {
	return decodeStop(d, stopRequest{stop: client.Launcher.Pause})
}

func decodeStop(d *decoder, in stopRequest) stopRequest {
	in.node = nodeInPath(d)
	d.allowEmptyBody()
	if d.has("power") && d.flag("power") { // only kill has the field
		in.stop = failPower
	}
	in.downtime = faultDuration(d, "for")
	requireLauncher(d)
	return in
}

// stopNode takes a node down, schedules its return, and waits for the failover.
func stopNode(ctx context.Context, c *call, h Heap, in stopRequest) (stopResult, error) {
	begin := time.Now()
	after, err := h.Failover(ctx, in.node, func(ctx context.Context) error {
		if err := in.stop(c.config().Control, ctx, in.node); err != nil || in.downtime == 0 {
			return err
		}
		if err := c.config().Control.Return(ctx, in.node, in.downtime); err != nil {
			return fmt.Errorf("node %s is down, but its automatic return could not be scheduled: %w", in.node, err)
		}
		return nil
	})
	return stopResult{nodeResult{in.node, time.Since(begin).Milliseconds()}, after}, err
}

func resume(ctx context.Context, c *call, _ Heap, id message.NodeID) (nodeResult, error) {
	begin := time.Now()
	err := c.config().Control.Resume(ctx, id)
	return nodeResult{id, time.Since(begin).Milliseconds()}, err
}

func revive(ctx context.Context, c *call, _ Heap, id message.NodeID) (nodeResult, error) {
	begin := time.Now()
	err := c.config().Control.Revive(ctx, id, false, func(string) {}) // HTTP has nowhere to show progress
	return nodeResult{id, time.Since(begin).Milliseconds()}, err
}
