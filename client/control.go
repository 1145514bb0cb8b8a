package client

import (
	"context"

	"dmalloc/client/control"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// The types of the launcher's API. Packages control and message document them.
type (
	Launcher       = control.Launcher
	Node           = control.Node
	Way            = control.Way
	AddRequest     = message.AddRequest
	CorruptRequest = message.CorruptRequest
	Damage         = message.Damage
	FaultRequest   = message.FaultRequest
	Flip           = message.Flip
	LauncherEvent  = message.LauncherEvent
	MemoryFlip     = message.MemoryFlip
	Removal        = message.Removal
	ReturnRequest  = message.ReturnRequest
)

// Fault is a failure that the launcher injects until it is healed.
type Fault = health.Fault

// LauncherID is the launcher's ID on a connection to its port.
const LauncherID = control.LauncherID

// Control is the client of the launcher, which starts, signals and removes nodes and injects faults. [control.Client]
// documents its methods.
type Control struct{ control.Client }

// NewControl returns a Control for the launcher that listens at address. An empty address means that its port is not
// reachable from here; see SetPipe and SetNodes.
func NewControl(address string, o Options) *Control { return newControl(address, 0, o) }

// newControl is NewControl for the launcher of one cluster, or of any if cluster is 0.
func newControl(address string, cluster uint64, o Options) *Control {
	credentials := func() (*transport.TLS, []auth.Key) { return o.LauncherTLS(), o.keys() }
	return &Control{control.New(control.Config{Address: address, Cluster: cluster, Credentials: credentials})}
}

// SetNodes lets c relay its requests through the nodes that h knows when it cannot reach the launcher directly.
func (c *Control) SetNodes(h *Heap) { c.Client.SetNodes(h.RPC) }

// StillLeaving returns the error for a node that is still being drained when ctx ends.
func StillLeaving(ctx context.Context, r Removal) error { return control.StillLeaving(ctx, r) }
