package nodes

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

type faultList struct {
	Faults []client.Fault `json:"faults"`
}

type healedList struct {
	Healed []client.Fault `json:"healed"`
}

// corruptResult lists the bits that were flipped.
type corruptResult struct {
	Node   message.NodeID     `json:"node"`
	Seed   uint64             `json:"seed"`
	Flips  []client.Flip      `json:"flips"`            // in the files of a node that is down
	Memory *client.MemoryFlip `json:"memory,omitempty"` // in a running node
}

// In the routes and handlers below, Config().Control is the launcher, which injects the faults. The decoder requireLauncher
// refuses a request if there is none. A route's Unkeyed is the reason why it takes no Idempotency-Key.

var faultCodes = []message.Code{message.Unsupported}

func faultRoutes() []web.Route {
	return []web.Route{
		{
			Method:      "POST",
			Path:        "/v1/nodes/{id}/corrupt",
			Name:        "corrupt",
			About:       "flip a bit in the memory of a running node, or bits in the files of a node that is down",
			Scope:       web.ScopeFull,
			Role:        message.Admin,
			Unkeyed:     launcherState,
			RequestName: "CorruptNodeRequest",
			Body: []input.Field{
				{
					Name:  "seed",
					Kind:  input.Word,
					About: "the random seed; the same seed flips the same bits in the same data (default: random)",
				},
			},
			Status:  http.StatusOK,
			Codes:   append([]message.Code{message.Unavailable}, nodeCodes...),
			Handler: web.Handle(decodeCorrupt, corrupt),
		},
		{
			Method:  "GET",
			Path:    "/v1/faults",
			Name:    "listFaults",
			About:   "list the active faults",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Codes:   faultCodes,
			Handler: web.Handle(requireLauncher, listFaults),
		},
		{
			Method:      "POST",
			Path:        "/v1/faults",
			Name:        "beginFault",
			About:       "inject a fault, and wait until the nodes have applied it",
			Scope:       web.ScopeFull,
			Role:        message.Admin,
			Unkeyed:     launcherState,
			RequestName: "InjectFaultRequest",
			Body: []input.Field{
				{
					Name:     "fault",
					Kind:     input.Text,
					Required: true,
					Example:  `"slow 0 1 50ms"`,
					About: "the fault in shell syntax, such as slow 0 1 50ms, partition 0,1|2,3 or disk full 2; " +
						"`h` in the shell lists the faults",
				},
				{Name: "for", Kind: input.Text, Example: `"5s"`, About: "heal the fault after this duration, such as 5s"},
			},
			Status:  http.StatusCreated,
			Codes:   append(faultCodes, message.NoSuchNode),
			Handler: web.Handle(decodeFault, beginFault),
		},
		{
			Method:  "DELETE",
			Path:    "/v1/faults",
			Name:    "healAll",
			About:   "heal all faults",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Unkeyed: launcherState,
			Status:  http.StatusOK,
			Codes:   faultCodes,
			Handler: web.Handle(decodeHeal, heal),
		},
		{
			Method:  "DELETE",
			Path:    "/v1/faults/{id}",
			Name:    "heal",
			About:   "heal one fault",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Unkeyed: launcherState,
			Status:  http.StatusOK,
			Codes:   faultCodes,
			Handler: web.Handle(decodeHeal, heal),
		},
	}
}

func listFaults(ctx context.Context, c *web.Call, _ web.Heap, _ web.None) (faultList, error) {
	all, err := c.Config().Control.Faults(ctx)
	return faultList{web.NonNil(all)}, err
}

type faultRequest struct {
	fault    string // in shell syntax
	duration time.Duration
}

func decodeFault(d *web.Decoder) faultRequest {
	in := faultRequest{d.Text("fault"), faultDuration(d, "for")}
	requireLauncher(d)
	return in
}

func beginFault(ctx context.Context, c *web.Call, _ web.Heap, in faultRequest) (client.Fault, error) {
	return c.Config().Control.Fault(ctx, in.fault, in.duration)
}

// faultDuration returns the positive duration in a field, or 0 if the field is absent.
func faultDuration(d *web.Decoder, name string) time.Duration {
	s := d.Text(name)
	v, err := message.ParseDuration(s)
	if d.Has(name) && (err != nil || v <= 0) {
		d.Invalidf("invalid fault duration %s: expected a positive number with a unit, such as 5s", message.Quote(s))
	}
	return v
}

// decodeHeal returns the fault in the path, or "" for all faults.
func decodeHeal(d *web.Decoder) (id string) {
	if len(d.Vars) > 0 {
		n, err := strconv.ParseUint(d.Vars[0], 10, 64)
		if err != nil || n == 0 {
			d.Invalidf("invalid fault id %s; GET /v1/faults lists the active faults", message.Quote(d.Vars[0]))
		}
		id = strconv.FormatUint(n, 10) // the canonical form, without leading zeros
	}
	web.NoBody(d)
	requireLauncher(d)
	return id
}

func heal(ctx context.Context, c *web.Call, _ web.Heap, id string) (healedList, error) {
	ended, err := c.Config().Control.Heal(ctx, id)
	return healedList{web.NonNil(ended)}, err
}

type corruptRequest struct {
	node message.NodeID
	seed uint64 // 0 if the request has none; the launcher then chooses one, and returns it
}

func decodeCorrupt(d *web.Decoder) corruptRequest {
	d.AllowEmptyBody()
	in := corruptRequest{nodeInPath(d), d.Uint("seed")}
	requireLauncher(d)
	return in
}

func corrupt(ctx context.Context, c *web.Call, _ web.Heap, in corruptRequest) (corruptResult, error) {
	x, err := c.Config().Control.Corrupt(ctx, in.node, in.seed)
	return corruptResult{in.node, x.Seed, web.NonNil(x.Flips), x.Memory}, err
}
