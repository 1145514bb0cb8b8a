package web

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

type faultList struct {
	Faults []client.Fault `json:"faults"`
}

type healedList struct {
	Healed []client.Fault `json:"healed"`
}

// corruptResult is what corrupt has done.
type corruptResult struct {
	Node  message.NodeID `json:"node"`
	Seed  uint64         `json:"seed"`
	Flips []client.Flip  `json:"flips"`
}

var faultCodes = []message.Code{message.Unsupported}

func faultRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/nodes/{id}/corrupt", name: "corrupt", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "flip bits in the files of a node that is down",
			body:        []field{{name: "seed", kind: Word, about: "the random seed; the same seed flips the same bits in the same files (default: random)"}},
			requestName: "CorruptNodeRequest", status: http.StatusOK, codes: nodeCodes, handler: handle(decodeCorrupt, corrupt)},
		{method: "GET", path: "/v1/faults", name: "listFaults", scope: scopeFull, role: message.ReadOnly, about: "list the active faults",
			status: http.StatusOK, codes: faultCodes, handler: handle(requireLauncher, listFaults)},
		{method: "POST", path: "/v1/faults", name: "beginFault", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "inject a fault, and wait until the nodes have applied it",
			body: []field{{name: "fault", kind: Text, required: true, example: `"slow 0 1 50ms"`, about: "the fault in shell syntax, such as slow 0 1 50ms, partition 0,1|2,3 or disk full 2; `h` in the shell lists the faults"},
				{name: "for", kind: Text, example: `"5s"`, about: "heal the fault after this duration, such as 5s"}},
			requestName: "InjectFaultRequest", status: http.StatusCreated, codes: append(faultCodes, message.NoSuchNode), handler: handle(decodeFault, beginFault)},
		{method: "DELETE", path: "/v1/faults", name: "healAll", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "heal all faults",
			status: http.StatusOK, codes: faultCodes, handler: handle(decodeHeal, heal)},
		{method: "DELETE", path: "/v1/faults/{id}", name: "heal", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "heal one fault",
			status: http.StatusOK, codes: faultCodes, handler: handle(decodeHeal, heal)},
	}
}

func listFaults(ctx context.Context, c *call, _ Heap, _ none) (faultList, error) {
	all, err := c.config().Control.Faults(ctx)
	return faultList{nonNil(all)}, err
}

type faultRequest struct {
	fault    string // in shell syntax
	duration time.Duration
}

func decodeFault(d *decoder) faultRequest {
	in := faultRequest{d.text("fault"), faultDuration(d, "for")}
	requireLauncher(d)
	return in
}

func beginFault(ctx context.Context, c *call, _ Heap, in faultRequest) (client.Fault, error) {
	return c.config().Control.Fault(ctx, in.fault, in.duration)
}

// faultDuration returns the positive duration in a field, or 0 if the field is absent.
func faultDuration(d *decoder, name string) time.Duration {
	s := d.text(name)
	v, err := message.ParseDuration(s)
	if d.has(name) && (err != nil || v <= 0) {
		d.invalidf("invalid fault duration %s: expected a positive number with a unit, such as 5s", message.Quote(s))
	}
	return v
}

// decodeHeal returns the fault in the path, or "" for all faults.
func decodeHeal(d *decoder) (id string) {
	if len(d.vars) > 0 {
		n, err := strconv.ParseUint(d.vars[0], 10, 64)
		if err != nil || n == 0 {
			d.invalidf("invalid fault id %s; GET /v1/faults lists the active faults", message.Quote(d.vars[0]))
		}
		id = strconv.FormatUint(n, 10)
	}
	noBody(d)
	requireLauncher(d)
	return id
}

func heal(ctx context.Context, c *call, _ Heap, id string) (healedList, error) {
	ended, err := c.config().Control.Heal(ctx, id)
	return healedList{nonNil(ended)}, err
}

type corruptRequest struct {
	node message.NodeID
	seed uint64
}

func decodeCorrupt(d *decoder) corruptRequest {
	d.allowEmptyBody()
	in := corruptRequest{nodeInPath(d), d.uint("seed")}
	requireLauncher(d)
	return in
}

func corrupt(ctx context.Context, c *call, _ Heap, in corruptRequest) (corruptResult, error) {
	x, err := c.config().Control.Corrupt(ctx, in.node, in.seed)
	return corruptResult{in.node, x.Seed, nonNil(x.Flips)}, err
}
