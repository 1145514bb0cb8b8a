package nodes

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/client/control"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// nodeResult is the response to an operation on a node's process.
type nodeResult struct {
	Node message.NodeID `json:"node"`
	MS   int64          `json:"ms"` // how long it took
}

// startResult is the response to revive and resume.
type startResult struct {
	nodeResult
	NotCaughtUp []message.CompanyID `json:"not_caught_up,omitempty"` // where a revived node is still behind
	Why         string              `json:"why,omitempty"`           // the cluster's verdict, if NotCaughtUp is not empty
}

// stopResult is the response to kill and pause. It includes the new leaders of the companies that the node led.
type stopResult struct {
	nodeResult
	client.Failover
}

var nodeCodes = []message.Code{message.NoSuchNode, message.AlreadyDead, message.AlreadyAlive, message.Unsupported}

// launcherState is why these routes take no Idempotency-Key.
const launcherState = "nodes and faults are managed by the launcher, which has no replicated log in which to store keys"

func controlRoutes() []web.Route {
	return []web.Route{
		{
			Method:      "POST",
			Path:        "/v1/nodes/{id}/kill",
			Name:        "kill",
			About:       "kill a node's process with SIGKILL, and report the new leaders of the companies it led",
			Scope:       web.ScopeFull,
			Role:        message.Admin,
			Unkeyed:     launcherState,
			RequestName: "KillNodeRequest",
			Body:        []input.Field{downtimeField, powerField},
			Status:      http.StatusOK,
			Codes:       nodeCodes,
			Handler:     web.Handle(decodeKill, stopNode),
		},
		{
			Method: "POST",
			Path:   "/v1/nodes/{id}/revive",
			Name:   "revive",
			About: "restart a node that is down, and wait until it has caught up; " +
				"not_caught_up lists the companies in which it could not",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Unkeyed: launcherState,
			Status:  http.StatusOK,
			Codes:   nodeCodes,
			Timeout: web.FileTimeout,
			Handler: web.Handle(decodeNode, revive),
		},
		{
			Method:      "POST",
			Path:        "/v1/nodes/{id}/pause",
			Name:        "pause",
			About:       "pause a node's process with SIGSTOP, and report the new leaders of the companies it led",
			Scope:       web.ScopeFull,
			Role:        message.Admin,
			Unkeyed:     launcherState,
			RequestName: "PauseNodeRequest",
			Body:        []input.Field{downtimeField},
			Status:      http.StatusOK,
			Codes:       nodeCodes,
			Handler:     web.Handle(decodePause, stopNode),
		},
		{
			Method:  "POST",
			Path:    "/v1/nodes/{id}/resume",
			Name:    "resume",
			About:   "resume a paused node with SIGCONT",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Unkeyed: launcherState,
			Status:  http.StatusOK,
			Codes:   nodeCodes,
			Handler: web.Handle(decodeNode, resume),
		},
	}
}

// nodeInPath returns the node that the path names.
func nodeInPath(d *web.Decoder) message.NodeID {
	n, err := strconv.ParseUint(d.Vars[0], 10, 32)
	if err != nil {
		d.Invalidf("invalid node id %s; GET /v1/nodes lists the nodes", message.Quote(d.Vars[0]))
	} else if n >= message.MaxNodes {
		d.Check(message.Errorf(message.NoSuchNode, "node %d does not exist; GET /v1/nodes lists the nodes", n))
	}
	return message.NodeID(n)
}

// requireLauncher refuses the request if the cluster has no launcher, which is Config().Control. It has a result only so that a
// route without input can use it as its decoder.
func requireLauncher(d *web.Decoder) web.None {
	if d.Config().Control == nil {
		d.Check(message.Errorf(message.Unsupported,
			"this cluster has no launcher, which is required to control node processes; start the cluster with `dmalloc up`"))
	}
	return web.None{}
}

func decodeNode(d *web.Decoder) message.NodeID {
	id := nodeInPath(d)
	web.NoBody(d)
	requireLauncher(d)
	return id
}

var downtimeField = input.Field{
	Name:    "for",
	Kind:    input.Text,
	Example: `"5s"`,
	About:   "revive or resume the node after this duration, such as 5s (default: never)",
}

var powerField = input.Field{
	Name:  "power",
	Kind:  input.Bool,
	About: "simulate a power failure: writes that the node has not fsynced are dropped or torn",
}

// failPower is Kill with a simulated power failure.
func failPower(launcher client.Launcher, ctx context.Context, id message.NodeID) error {
	p, ok := launcher.(interface {
		FailPower(ctx context.Context, id message.NodeID, machine bool) error
	})
	if !ok {
		return message.Errorf(message.Unsupported, "this launcher cannot simulate a power failure; omit the field power")
	}
	const wholeMachine = false // the node's mapd keeps running
	return p.FailPower(ctx, id, wholeMachine)
}

// stopRequest kills or pauses a node.
type stopRequest struct {
	node     message.NodeID
	stop     func(client.Launcher, context.Context, message.NodeID) error
	downtime time.Duration // 0 leaves the node down
}

func decodeKill(d *web.Decoder) stopRequest {
	return decodeStop(d, stopRequest{stop: client.Launcher.Kill})
}

func decodePause(d *web.Decoder) stopRequest {
	return decodeStop(d, stopRequest{stop: client.Launcher.Pause})
}

// decodeStop completes a request whose stop function the caller has set.
func decodeStop(d *web.Decoder, in stopRequest) stopRequest {
	in.node = nodeInPath(d)
	d.AllowEmptyBody()
	if d.Has("power") && d.Flag("power") { // only kill has the field
		in.stop = failPower
	}
	in.downtime = faultDuration(d, "for")
	requireLauncher(d)
	return in
}

// stopNode takes a node down, schedules its return, and waits for the failover.
func stopNode(ctx context.Context, c *web.Call, h web.Heap, in stopRequest) (stopResult, error) {
	begin := time.Now()
	takeDown := func(ctx context.Context) error {
		if err := in.stop(c.Config().Control, ctx, in.node); err != nil {
			return err
		}
		if in.downtime == 0 {
			return nil
		}
		// Return has the launcher revive or resume the node after the downtime.
		if err := c.Config().Control.Return(ctx, in.node, in.downtime); err != nil {
			return fmt.Errorf("node %s is down, but its automatic return could not be scheduled: %w", in.node, err)
		}
		return nil
	}

	failover, err := h.Failover(ctx, in.node, takeDown)
	return stopResult{nodeResult{in.node, time.Since(begin).Milliseconds()}, failover}, err
}

func resume(ctx context.Context, c *web.Call, _ web.Heap, id message.NodeID) (startResult, error) {
	begin := time.Now()
	err := c.Config().Control.Resume(ctx, id)
	return startResult{nodeResult: nodeResult{id, time.Since(begin).Milliseconds()}}, err
}

func revive(ctx context.Context, c *web.Call, h web.Heap, id message.NodeID) (r startResult, _ error) {
	begin := time.Now()
	const wipe = false                                                                // the node keeps its data directory
	if err := c.Config().Control.Revive(ctx, id, wipe, func(string) {}); err != nil { // HTTP has nowhere to show progress
		return r, err
	}
	r.nodeResult = nodeResult{id, time.Since(begin).Milliseconds()}

	// The launcher also calls a node ready if the node has found no leader to catch up with, so ask the cluster whether it has.
	isRevived := func(n message.NodeID) bool { return n == id }
	behind, verdict := control.ConfirmCaughtUp(ctx, h.Status, isRevived)
	if len(behind) > 0 {
		r.NotCaughtUp = behind
		r.Why = verdict
	}
	return r, nil
}
