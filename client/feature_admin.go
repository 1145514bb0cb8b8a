package client

import (
	"context"

	"dmalloc/client/admin"
	"dmalloc/client/registers"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// The results of inspecting and administering a cluster. Package admin documents them.
type (
	Company   = admin.Company
	Moving    = admin.Moving
	Failover  = admin.Failover
	Successor = admin.Successor
	Mastery   = admin.Mastery
	Recovery  = admin.Recovery
	Survivor  = admin.Survivor
	Verified  = admin.Verified
)

// Wanted returns how many owners a company should have: its replication factor, capped by the number of nodes that are
// not leaving.
func Wanted(d *message.Directory, id message.CompanyID) int { return ring.Wanted(d, id) }

// Lacking returns how many live owners a company is short of. See [admin.Lacking].
func Lacking(d *message.Directory, id message.CompanyID, alive func(message.NodeID) bool) int {
	return admin.Lacking(d, id, alive)
}

// Survey reports what survives of a company that has lost its majority. See [admin.Survey].
func (f ForNodes) Survey(ctx context.Context, company message.CompanyID) (Recovery, error) {
	return admin.Survey(ctx, caller(f), company)
}

// CheckUpgrade checks that every node supports the newest format. See [admin.CheckUpgrade].
func (f ForNodes) CheckUpgrade(ctx context.Context) error {
	return admin.CheckUpgrade(ctx, caller(f))
}

// bindAdmin connects the administration methods to h. They share no state with the Heap that h is derived from.
func (h *Heap) bindAdmin(*Heap) { h.AdminClient = admin.New(caller{h}) }

// The methods below complete admin.Backend.

func (c caller) Launcher() admin.Launcher {
	return admin.Launcher{States: c.h.cfg.States, Faults: c.h.cfg.Faults, Chronicle: c.h.cfg.Chronicle}
}

func (c caller) Notify(text string)                         { c.h.notify(text) }
func (c caller) ConnectedNode() message.NodeID              { return c.h.cfg.Home }
func (c caller) InNode() bool                               { return c.h.cfg.Runs != nil } // only a node's own client has Runs
func (c caller) ChooseHome(alive func(message.NodeID) bool) { c.h.chooseHome(alive) }
func (c caller) ReportRuns(ctx context.Context)             { c.h.reportRuns(ctx) }

func (c caller) KnownLiars(ctx context.Context) []Liar {
	return registers.KnownLiars(ctx, c.h.RegisterClient)
}

func (c caller) TakeReadCounts() (one, two uint64) {
	return registers.TakeReadCounts(c.h.RegisterClient)
}
