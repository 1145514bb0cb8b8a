package node

import (
	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/job"
	"dmalloc/internal/server/job/dispatch"
	"dmalloc/internal/server/naming"
	"dmalloc/internal/server/receipts"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/statuswatch"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// openServices builds the node's services. It runs before the transport listens and before any log is replayed, so no
// hook or handler can meet a service that does not exist yet. The order of the list is the order of the hooks.
func (n *Node) openServices() (err error) {
	if n.ledger, err = receipts.Open(host{n}, n.cfg.Settings.Cluster, n.fail); err != nil {
		return err
	}
	n.gap = stall.New(new(boottime.Clock).Now) // after the last slow step, which would count as a stall

	n.openLeasing()

	n.feeds, n.lives, n.mirrors = newFeeds(n), newLives(n), &mirrors{n: n, all: map[mirrorOf]*mirroring{}}

	n.album = newAlbum(n)

	n.names = naming.New(host{n}, n.freshDirectory)
	n.jobs = job.New(job.Config{Log: n.cfg.Log})
	jobs := dispatch.New(host{n}, dispatch.Config{
		Runner: n.jobs, Near: func() *client.Heap { return n.near }, Loads: n.loads, Suspected: n.doubt,
		RegisterNodes: n.registerNodes, AskOnce: n.askOnce,
	})
	n.pulse = statuswatch.New(host{n}, statuswatch.Config{Stats: n.stats, Status: n.Status, ReportVotes: func(on bool) { n.host.LookAtVotes(on) }})

	n.services, err = service.NewSet(
		n.ledger.Service(),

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

		n.names.Service(func(m *message.Message, reply service.Reply) { changeKeys(n, m, reply) }),
		jobs.Service(),
		n.pulse.Service(),
		n.coreService(),
	)
	return err
}
