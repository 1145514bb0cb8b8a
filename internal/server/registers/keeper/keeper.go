package keeper

import (
	"context"
	"slices"
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/registers/quorum"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Host is what this package needs of its node.
type Host interface {
	service.Host

	// RecordsStart reports whether d records this start of the node.
	RecordsStart(d *message.Directory) bool
	// RefreshDirectory fetches the directory from the other nodes.
	RefreshDirectory(context.Context)
	// AskOnce sends a request to a node, and waits for the reply. It never resends.
	AskOnce(context.Context, message.NodeID, *message.Message) (*message.Message, error)
}

// Service keeps the registers of one node.
type Service struct {
	host    Host
	replica *quorum.Server // nil until Open
	// lastAwaited returns when the client of a snapshot's token last gave a sign of life.
	lastAwaited func(token uint64) time.Time

	reporting wait.SingleTask // runs at most one task of reportUse at a time
	moving    wait.SingleTask // the same for move
	resuming  wait.SingleTask // the same for endAbandonedPause
}

// New returns the service. The node must call Open before it serves requests.
func New(host Host, lastAwaited func(token uint64) time.Time) *Service {
	return &Service{host: host, lastAwaited: lastAwaited}
}

// Service returns the handlers and the hook.
func (s *Service) Service() service.Service {
	return service.Service{Name: "registers", Tick: s.tick, Handlers: map[message.Op]service.Handler{
		message.REGTAG:    s.handle,
		message.REGGET:    s.handle,
		message.REGPUT:    s.handle,
		message.REGCONF:   s.handle,
		message.REGLIST:   s.handle,
		message.REGDIGEST: s.handle,
		message.REGSHOW:   s.handle,
		message.REGPERMIT: s.handle,
		message.REGSTORE:  s.handle,
		message.REGLIARS:  s.handle,
	}}
}

// Open opens the node's replica of the registers. cfg describes the node and its files. Open fills in the fields with which the
// replica reaches the cluster.
func (s *Service) Open(cfg quorum.Config) (err error) {
	cfg.Ask = askFunc(s.host.AskOnce)
	cfg.Refresh = s.host.RefreshDirectory
	cfg.Directory = s.host.Directory
	s.replica, err = quorum.Open(cfg)
	return err
}

// askFunc adapts a function to quorum.Transport.
type askFunc func(context.Context, message.NodeID, *message.Message) (*message.Message, error)

func (f askFunc) Ask(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error) {
	return f(ctx, to, m)
}

// IsOpen reports whether Open has succeeded. s may be nil.
func (s *Service) IsOpen() bool { return s != nil && s.replica != nil }

// Replica returns the replica that Open has opened. The node reads its statistics, injects faults into it, and closes it.
func (s *Service) Replica() *quorum.Server { return s.replica }

// tick starts the background tasks that are due.
func (s *Service) tick() {
	s.move()
	s.reportUse()
	s.endAbandonedPause()
}

// Learn passes a directory's keys and its configuration of the registers to the replica. Once a directory records this start of the
// node, it contains every decision from the time when the node was down, so Learn then confirms that the configuration is current.
func (s *Service) Learn(d *message.Directory) {
	s.replica.LearnKeys(d)
	s.replica.Learn(d.Registers)
	if s.host.RecordsStart(d) {
		s.replica.Confirm()
	}
}

// firstWriteDelay is how long the first register write waits for the directory to record it.
const firstWriteDelay = 200 * time.Millisecond

// handle passes a request to the register replica. It tries to record the cluster's first write beforehand, because until
// then a snapshot may leave out unreachable registers. Registers need no leader, so the write proceeds in any case.
func (s *Service) handle(m *message.Message, reply service.Reply) {
	puts := m.Op == message.REGPUT || m.Op == message.REGPERMIT // a write of a signed register asks for permits before it stores
	userWrite := puts && m.Register().Space == message.UserSpace
	// Only the first write of a user's register needs the record. If this replica already has one, reportUse takes care of it.
	if !userWrite || !s.host.Directory().RegistersUnused() || s.replica.HasUserRegisters() {
		s.replica.Handle(m, reply)
		return
	}

	// Slow runs the function in one of the node's query slots, and passes the result to proceed in place of a reply function. So
	// the write goes on whether REGUSE, which records the use, succeeds, fails or finds no slot.
	proceed := func(*message.Message) { s.replica.Handle(m, reply) }
	s.host.Slow(m, proceed, firstWriteDelay, func(ctx context.Context) (*message.Message, error) {
		return nil, s.host.Heap().RPC.Change(ctx, message.REGUSE, nil)
	})
}

// reportTimeout limits one attempt of reportUse or endAbandonedPause.
const reportTimeout = 5 * time.Second

// reportUse records the use of registers that were written without the directory, or in a data format that did not record it.
func (s *Service) reportUse() {
	unrecorded := s.host.Directory().RegistersUnused() && s.replica.HasUserRegisters()
	if !unrecorded {
		return
	}

	s.reporting.Start(s.host.Go, func() {
		ctx, cancel := wait.Within(s.host.Context(), reportTimeout)
		defer cancel()
		_ = s.host.Heap().RPC.Change(ctx, message.REGUSE, nil) // another node was first, or the next tick tries again
		s.host.RefreshDirectory(ctx)
	})
}

// abandonedAfter is how long a restore may delay writes without a sign of life from its client.
const abandonedAfter = 3 * time.Second

// endAbandonedPause cancels a restore that delays writes although its client has died or given up. That raises the directory's
// epoch, which ends the pause on all replicas.
func (s *Service) endAbandonedPause() {
	d := s.host.Directory()
	if !s.replica.DelaysWrites(d) {
		return
	}
	if time.Since(s.lastAwaited(directory.PauseToken(d))) < wait.Extend(s.host.Context(), abandonedAfter) {
		return
	}

	s.resuming.Start(s.host.Go, func() {
		ctx, cancel := wait.Within(s.host.Context(), reportTimeout)
		defer cancel()
		_ = snapshots.CancelRestores(ctx, s.host.Heap().SnapshotClient) // the next tick tries again
		s.host.RefreshDirectory(ctx)
	})
}

// moveRetryDelay is the delay after a failed attempt to move registers.
const moveRetryDelay = 300 * time.Millisecond

// move runs on the directory's leader. If the registers' membership is changing, it migrates them in the background,
// unless a migration is already running.
func (s *Service) move() {
	r := s.host.Replica(0) // company 0 is the directory
	config := s.host.Directory().Registers
	leadsDirectory := r != nil && r.Leads()
	if !leadsDirectory || len(config.Next) == 0 { // Next lists the future members during a change
		return
	}

	s.moving.Start(s.host.Go, func() {
		ctx := wait.WithStepTimeout(s.host.Context(), time.Minute) // the move copies every register, and each of its requests has a timeout
		err := s.replica.Move(ctx, config)
		if err == nil {
			done := message.New(message.REGDONE)
			done.Value = config.Epoch
			err = s.host.Heap().RPC.ChangeDirectory(ctx, done)
		}
		if err != nil && s.host.Context().Err() == nil {
			s.host.Log().Warn("failed to move registers", "epoch", config.Epoch, "error", err)
			// Waiting inside the task keeps the next ticks from starting another attempt at once.
			select {
			case <-time.After(moveRetryDelay):
			case <-s.host.Context().Done():
			}
		}
	})
}

// Nodes returns the nodes that store a register. During a membership change, its future replicas come last.
func (s *Service) Nodes(id message.RegisterID) (nodes []message.NodeID) {
	for _, g := range ring.Groups(s.replica.Registers(), ring.Shard(id)) {
		for _, m := range g {
			if !slices.Contains(nodes, m.Node) {
				nodes = append(nodes, m.Node)
			}
		}
	}
	return nodes
}
