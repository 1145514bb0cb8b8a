package client

import (
	"context"
	"time"

	"dmalloc/client/registers"
	"dmalloc/message"
)

// bindRegisters connects the register methods to h. from is the Heap that h is derived from, or nil.
func (h *Heap) bindRegisters(from *Heap) {
	if from != nil {
		h.RegisterClient = registers.Derive(from.RegisterClient, caller{h})
		return
	}
	h.RegisterClient = registers.New(caller{h}, registers.Config{
		Transport: h.cfg.Carrier,
		Home:      h.cfg.Home,
		HomeFirst: h.cfg.HomeFirst,
		InNode:    h.cfg.Runs != nil,
		Suspected: h.cfg.Doubt,
		Hedge:     h.cfg.Hedge,
	})
}

// The methods of caller below implement registers.Backend, which documents them.

func (c caller) Tracer() func(Event)                { return c.h.tracer() }
func (c caller) Background(f func(context.Context)) { c.h.background.run(f) }

func (c caller) Start(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func()) {
	return c.h.start(to, m, done)
}

// TrackQueue implements an optional method of the backend, which registers.queueTracker documents.
func (c caller) TrackQueue(to message.NodeID, id uint64, sentAt time.Time) (mayBeQueued func() bool) {
	t := c.h.beginTransit(to, id, sentAt)
	return func() bool { return c.Moving(to) && t.mayBeQueued(func() {}) }
}

func (c caller) Remedy(ctx context.Context, nodes []message.NodeID, fallback string) string {
	return c.h.remedy(ctx, nodes, fallback)
}

// ListKey adds this client's key to the directory's writers, if registers are signed. Each write does so first.
func (f ForNodes) ListKey(ctx context.Context) error {
	return registers.ListKey(ctx, f.h.RegisterClient)
}

// SignAs makes this Heap write signed registers with the key of other. Call it before either is used.
func (f ForNodes) SignAs(other *Heap) { registers.SignAs(f.h.RegisterClient, other.RegisterClient) }

// AuditRegister tests the replicas of a signed register, and tells them of the liars that it finds.
func (f ForNodes) AuditRegister(ctx context.Context, id message.RegisterID) {
	registers.AuditRegister(ctx, f.h.RegisterClient, id)
}

// CopyRegister copies a signed register to its new replicas during the membership change of an epoch, and returns its tag.
func (f ForNodes) CopyRegister(ctx context.Context, id message.RegisterID, epoch uint64) (message.Tag, error) {
	return registers.CopyRegister(ctx, f.h.RegisterClient, id, epoch)
}
