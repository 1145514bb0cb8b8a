package client

import (
	"context"

	"dmalloc/client/admin"
	"dmalloc/client/internal/idempotency"
	"dmalloc/client/registers"
	"dmalloc/internal/core/ring"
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
	return admin.Survey(ctx, adminBackend{caller{f.h}}, company)
}

// CheckUpgrade checks that every node supports the newest format. See [admin.CheckUpgrade].
func (f ForNodes) CheckUpgrade(ctx context.Context) error {
	return admin.CheckUpgrade(ctx, caller{f.h})
}

func (h *Heap) bindAdmin(*Heap) { h.AdminClient = admin.New(adminBackend{caller{h}}) }

// adminBackend implements admin.Backend. It overrides the methods that derive a Caller, because package idempotency needs
// them to return the same dynamic type.
type adminBackend struct{ caller }

func (b adminBackend) WithoutKey() idempotency.Caller {
	return adminBackend{b.caller.WithoutKey().(caller)}
}

func (b adminBackend) WithKey(id message.ClientID) idempotency.Caller {
	return adminBackend{b.caller.WithKey(id).(caller)}
}

func (b adminBackend) WithCommitPoint(p *idempotency.CommitPoint) idempotency.Caller {
	return adminBackend{b.caller.WithCommitPoint(p).(caller)}
}

func (b adminBackend) Launcher() admin.Launcher {
	return admin.Launcher{States: b.h.cfg.States, Faults: b.h.cfg.Faults, Chronicle: b.h.cfg.Chronicle}
}

func (b adminBackend) Notify(text string)                         { b.h.say(text) }
func (b adminBackend) ConnectedNode() message.NodeID              { return b.h.cfg.Home }
func (b adminBackend) StartNode() message.NodeID                  { return b.h.startNode() }
func (b adminBackend) InNode() bool                               { return b.h.cfg.Runs != nil }
func (b adminBackend) ChooseHome(alive func(message.NodeID) bool) { b.h.house(alive) }
func (b adminBackend) ReportRuns(ctx context.Context)             { b.h.told(ctx) }
func (b adminBackend) KnownLiars(ctx context.Context) []Liar {
	return registers.KnownLiars(ctx, b.h.RegisterClient)
}
func (b adminBackend) TakeReadCounts() (one, two uint64) {
	return registers.TakeReadCounts(b.h.RegisterClient)
}

func (b adminBackend) ListAllocations(ctx context.Context, c message.CompanyID, from message.Addr, limit int) ([]message.Allocation, message.Addr, error) {
	return b.h.tablePage(ctx, c, from, min(limit, tablePage))
}
