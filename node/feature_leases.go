package node

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"os"

	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// leasing holds the services for leases and preallocated blocks. Node embeds it.
type leasing struct {
	lessor *lessor
	lender *lender
	holder *holder
	runs   *runner
	holds  map[message.CompanyID]longHold
}

// openLeasing builds the services for leases and preallocated blocks.
func (n *Node) openLeasing() {
	n.lessor, n.lender, n.holder = newLessor(n), newLender(n), newHolder(n)
	n.runs, n.holds = newRunner(n), map[message.CompanyID]longHold{}
}

// session identifies this process of the node. It grows with every start.
func (n *Node) session() uint64 { return n.cfg.Incarnation<<32 | n.identity.Boot&(1<<32-1) }

// What follows is the interface that the services will have in their own packages.

func (n *Node) bind(h func(*Node, *message.Message, service.Reply)) service.Handler {
	return func(m *message.Message, reply service.Reply) { h(n, m, reply) }
}

func (s *lessor) Service() service.Service {
	list := func(m *message.Message, reply service.Reply) {
		if r := s.n.mine(m, reply); r != nil {
			r.Read(m, func(a *message.Message) {
				s.withLeft(a, leasesOf(a))
				reply(a)
			})
		}
	}
	return service.Service{Name: "lessor", Run: s.run, Applied: s.applied, Restored: s.restored, Handlers: map[message.Op]service.Handler{message.LEASES: list}}
}

func (s *lessor) MappingService() service.Service {
	return service.Service{Name: "mappings", Run: s.n.lender.run, Applied: s.n.lender.applied, Handlers: map[message.Op]service.Handler{message.RENEW: s.n.bind(renewMapping)}}
}

func (h *holder) Service() service.Service {
	n := h.n
	return service.Service{Name: "holder", Run: h.run, Counters: n.leaseCounters, Gauges: n.leaseGauges, Handlers: map[message.Op]service.Handler{
		message.READ: n.bind(readBytes), message.WRITE: n.bind(write), message.CAS: n.bind(write), message.ADD: n.bind(write),
		message.LEASE: n.bind(takeLease), message.RELEASE: n.bind(giveLease), message.REVOKE: n.bind(revokeLease), message.SYNC: n.bind(syncLeases)}}
}

func (s *runner) Service() service.Service {
	return service.Service{Name: "runs", Run: s.run, Tick: s.drain, Counters: s.counters, Gauges: s.gauges,
		Handlers: map[message.Op]service.Handler{message.TAKE: s.n.bind(takeAside), message.TELL: s.n.bind(tellRuns)}}
}

func (s *runner) RecoveryService() service.Service {
	return service.Service{Name: "earlier runs", Run: s.settleEarlier}
}

func (s *lessor) Do(r *owner.Replica, m *message.Message, reply service.Reply) { s.do(r, m, reply) }
func (s *lessor) EndAbandonedHold(r *owner.Replica)                            { s.n.giveUp(r) }
func (h *holder) ReleaseAll(ctx context.Context)                               { h.close(ctx) }
func (h *holder) Status() message.CacheStatus                                  { return h.status() }
func (h *holder) DropStale(d *message.Directory)                               { h.outgrow(d) }
func (s *runner) DropStale(d *message.Directory)                               { s.outgrow(d) }
func (s *runner) EndSession(ctx context.Context)                               { s.leave(ctx) }
func (s *runner) Close()                                                       { s.close() }

// truncateRunFiles empties the run files in dir, as a power failure would.
func truncateRunFiles(dir string) error {
	for _, session := range runFiles(dir, math.MaxUint64) {
		if err := os.Truncate(runFilePath(dir, session), 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
