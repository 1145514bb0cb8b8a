package node

import (
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// openServices builds the node's services. It runs before the transport listens and before any log is replayed, so no
// hook or handler can meet a service that does not exist yet. The order of the list is the order of the hooks.
func (n *Node) openServices() (err error) {
	if n.ledger, err = openLedger(n); err != nil {
		return err
	}
	n.gap = stall.New(new(boottime.Clock).Now) // after the last slow step, which would count as a stall

	n.openLeasing()

	n.feeds, n.lives, n.mirrors = newFeeds(n), newLives(n), &mirrors{n: n, all: map[mirrorOf]*mirroring{}}

	n.album = newAlbum(n)

	n.pulse = newPulse(n)

	n.services, err = service.NewSet(
		service.Service{Name: "receipts", Run: n.ledger.run, Close: n.ledger.close,
			Applied: func(id message.CompanyID, a *company.Applied) { n.ledger.applied(id, a.Leaves) },
			Restored: func(id message.CompanyID) {
				if r := n.host.Replica(id); r != nil {
					n.ledger.adopt(r)
				}
			}},

		n.lessor.Service(),
		n.lessor.MappingService(),

		service.Service{Name: "documents", Run: n.lives.run, Applied: n.feeds.applied, Restored: n.feeds.void,
			Tick: func() { n.feeds.rest(); n.mirrors.look() }},

		service.Service{Name: "snapshots", Run: n.album.run, Learn: n.album.learn, Tick: n.snapOnTime, Close: n.album.close,
			Applied: func(id message.CompanyID, a *company.Applied) {
				if n.open.Load() {
					n.album.cut(id, a.Cuts)
					return
				}
				for _, c := range a.Cuts { // which a start reads again
					c.End()
				}
			}},

		n.holder.Service(),
		n.runs.Service(),
		n.runs.RecoveryService(),

		service.Service{Name: "pulse", Tick: n.pulse.rest, Learn: func(*message.Directory) { n.pulse.happened() }},
	)
	return err
}
