package client

import (
	"context"

	"dmalloc/client/registers"
	"dmalloc/message"
)

type registerClient = registers.RegisterClient

func (h *Heap) bindRegisters(from *Heap) {
	if from != nil {
		h.registerClient = registers.Derive(from.registerClient, caller{h})
		return
	}
	h.registerClient = registers.New(caller{h}, registers.Config{Transport: h.cfg.Carrier, Home: h.cfg.Home,
		HomeFirst: h.cfg.HomeFirst, InNode: h.cfg.Runs != nil, Suspected: h.cfg.Doubt, Hedge: h.cfg.Hedge})
}

func (c caller) Tracer() func(Event)                { return c.h.tracer() }
func (c caller) Background(f func(context.Context)) { c.h.after.run(f) }

func (c caller) Start(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func()) {
	return c.h.start(to, m, done)
}

func (c caller) Remedy(ctx context.Context, nodes []message.NodeID, fallback string) string {
	return c.h.remedy(ctx, nodes, fallback)
}

// ListKey adds this client's key to the directory's writers, if registers are signed. Each write does so first.
func (f ForNodes) ListKey(ctx context.Context) error {
	return registers.ListKey(ctx, f.h.registerClient)
}

// SignAs makes this Heap write signed registers with the key of other. Call it before either is used.
func (f ForNodes) SignAs(other *Heap) { registers.SignAs(f.h.registerClient, other.registerClient) }

// AuditRegister tests the replicas of a signed register, and tells them of the liars that it finds.
func (f ForNodes) AuditRegister(ctx context.Context, id message.RegisterID) {
	registers.AuditRegister(ctx, f.h.registerClient, id)
}

// CopyRegister copies a signed register to its new replicas during the membership change of an epoch, and returns its tag.
func (f ForNodes) CopyRegister(ctx context.Context, id message.RegisterID, epoch uint64) (message.Tag, error) {
	return registers.CopyRegister(ctx, f.h.registerClient, id, epoch)
}

// Temporary, until the other files call package registers.

const hedgeLeast = registers.DefaultHedge

type (
	seen    struct{}
	quorums struct {
		writer message.ClientID
		nodes  map[message.NodeID]seen
		signs  any
	}
)

func newSigning() any                              { return nil }
func (h *Heap) leave()                             { registers.Close(h.registerClient) }
func (h *Heap) learnRegisters(c message.Registers) { registers.Learn(h.registerClient, c) }
func (h *Heap) takeReadCounts() (uint64, uint64)   { return registers.TakeReadCounts(h.registerClient) }
func (h *Heap) knownLiars(ctx context.Context) []Liar {
	return registers.KnownLiars(ctx, h.registerClient)
}

func (h *Heap) readRegister(ctx context.Context, id message.RegisterID) (Register, error) {
	return registers.Read(ctx, h.registerClient, id)
}

func (h *Heap) writeRegister(ctx context.Context, id message.RegisterID, value []byte) (message.Tag, error) {
	return registers.Write(ctx, h.registerClient, id, value)
}
