package node

import (
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots"
	"dmalloc/message"
)

// Forwarders for callers that still use the former names.

type album struct {
	*snapshots.Service
	hooks service.Service
	self  message.NodeID
}

func newAlbum(n *Node) *album               { s := n.newSnapshots(); return &album{s, s.Service(), n.cfg.ID} }
func (a *album) run()                       { a.hooks.Run() }
func (a *album) close() error               { return a.hooks.Close() }
func (a *album) learn(d *message.Directory) { a.hooks.Learn(d) }
func (a *album) cut(id message.CompanyID, all []company.Moment) {
	if len(all) > 0 {
		a.hooks.Applied(id, &company.Applied{Cuts: all})
	}
}
func (a *album) seed(s *owner.Seat)                                     { a.AttachSeed(s) }
func (a *album) plant(c *message.Company, replica uint64) (bool, error) { return a.PinSeed(c, replica) }
func (a *album) unplant(id message.CompanyID, replica uint64) error     { return a.UnpinSeed(id, replica) }
func (a *album) others(d *message.Directory, id message.CompanyID) []message.NodeID {
	return service.Peers(d, a.self, id)
}
func (n *Node) snapOnTime() { n.album.hooks.Tick() }
func toSnapshots(n *Node, m *message.Message, reply service.Reply) {
	n.album.hooks.Handlers[m.Op](m, reply)
}

var answerKept, answerCheck, answerFetch, answerStore = toSnapshots, toSnapshots, toSnapshots, toSnapshots
