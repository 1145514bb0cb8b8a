package node

import (
	"context"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/documents"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/pagetable"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// Forwarders for callers that still use the former names.

type lives struct {
	*documents.Service
	hooks service.Service
	ends  ending
}
type ending struct{ s *documents.Service }
type feeds struct{ n *Node }
type mirrors struct {
	n   *Node
	all map[mirrorOf]*mirroring
}
type mirrorOf struct{}
type mirroring struct{}

func newLives(n *Node) *lives                                        { s := n.newDocuments(); return &lives{s, s.Service(), ending{s}} }
func newFeeds(n *Node) *feeds                                        { return &feeds{n} }
func (e ending) Load() bool                                          { return e.s.ShuttingDown() }
func (e ending) Store(bool)                                          { e.s.BeginShutdown() }
func (s *lives) run()                                                { s.hooks.Run() }
func (s *lives) close(ctx context.Context)                           { s.Shutdown(ctx) }
func (s *lives) before(id message.CompanyID, do func())              { s.HandOver(id, do) }
func (s *lives) writeBack(ctx context.Context, id message.CompanyID) { s.Flush(ctx, id) }
func (s *lives) propose(r *owner.Replica, m *message.Message, reply service.Reply) {
	s.Propose(r, m, reply)
}
func (f *feeds) applied(id message.CompanyID, a *company.Applied) { f.n.lives.hooks.Applied(id, a) }
func (f *feeds) void(id message.CompanyID)                        { f.n.lives.ResetFeed(id) }
func (f *feeds) rest()                                            { f.n.lives.hooks.Tick() }
func (*mirrors) look()                                            {}
func (n *Node) documents(yield func(pagetable.Document) bool)     { n.lives.List(yield) }
func toDocuments(n *Node, m *message.Message, reply service.Reply) {
	n.lives.hooks.Handlers[m.Op](m, reply)
}

var readKeys, answerFeed, answerSeek, hold, addTable = toDocuments, toDocuments, toDocuments, toDocuments, toDocuments

// changeKeys serves CHANGE, PLEDGE and FULFIL.
func changeKeys(n *Node, m *message.Message, reply func(*message.Message)) { n.lives.Change(m, reply) }
