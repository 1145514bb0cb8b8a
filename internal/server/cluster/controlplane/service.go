package controlplane

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"dmalloc/client/admin"
	"dmalloc/client/control"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	launcherTimeout  = 2 * time.Minute
	directoryTimeout = 10 * time.Second
	majorityTimeout  = 4 * time.Second
	maxRequests      = 64 // that this node executes at once; more fail with Busy
)

// Config is what the service needs besides its host.
type Config struct {
	// Launcher returns the node's client of the launcher.
	Launcher func() *control.Client
	// Standalone says that the cluster is known to have no launcher.
	Standalone bool
	// Faults executes FAULT, HEAL and FAULTS.
	Faults func(context.Context, *message.Message) (any, error)
	// Down reports whether the failure detector has declared a node dead.
	Down func(message.NodeID) bool
	// Lost returns the nodes that have been down for longer than --replace-after, and for how long.
	Lost func() map[message.NodeID]time.Duration
}

// Service executes or forwards the launcher's requests.
type Service struct {
	host  service.Host
	cfg   Config
	slots chan struct{} // a semaphore that enforces maxRequests

	pruning atomic.Bool // prune is running (prune.go)
}

// New returns the service.
func New(host service.Host, cfg Config) *Service {
	return &Service{host: host, cfg: cfg, slots: make(chan struct{}, maxRequests)}
}

// Service returns the handlers and the hook.
func (s *Service) Service() service.Service {
	handlers := map[message.Op]service.Handler{}
	for op := message.Op(0); op.Valid(); op++ {
		if op.Spec().Target == message.ToLauncher {
			handlers[op] = s.handle
		}
	}
	return service.Service{Name: "controlplane", Handlers: handlers, Tick: s.tick}
}

// handle serves a request in a goroutine of its own, because it may take minutes.
func (s *Service) handle(m *message.Message, reply service.Reply) {
	started := s.host.Go(func() { reply(s.serve(m)) })
	if !started {
		reply(m.Fail(s.stopping()))
	}
}

func (s *Service) stopping() error {
	return message.Errorf(message.Unavailable, "node %s is shutting down; try another node", s.host.ID())
}

// serve forwards a request to the launcher, or executes it if there is none, and returns the reply.
func (s *Service) serve(m *message.Message) *message.Message {
	ctx, cancel := wait.Within(s.host.Context(), launcherTimeout)
	defer cancel()

	if !s.cfg.Standalone {
		passCtx := ctx
		if m.Op == message.REVIVE || m.Op == message.NODEADD || m.Op == message.DIE {
			passCtx = s.host.Context() // these wait for nodes to catch up, and the launcher replies once that makes no progress
		}
		a, err := s.cfg.Launcher().Pass(passCtx, m) // CONTROLPLANE1
		if err == nil {
			return a
		}
		// Go on only if there is no launcher to forward to, and the client says (in Length) that it has found none either.
		if message.CodeOf(err) != message.Unsupported || m.Length != message.WithoutLauncher {
			return m.Fail(err)
		}
	}

	// Act in the launcher's place.
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	default:
		return m.Fail(message.Errorf(message.Busy, "node %s is busy with %d administrative requests; try again", s.host.ID(), maxRequests))
	}

	v, err := s.execute(ctx, m)
	a := m.Answer(message.Done, "")
	switch {
	case err == nil:
		a.Data = message.JSON(v)
	case s.host.Context().Err() != nil:
		return m.Fail(s.stopping())
	default:
		a = m.Fail(err)
	}
	a.Value = message.FromLauncher // this node has answered in the launcher's place
	return a
}

// execute does what a launcher would do, and returns the reply's data.
func (s *Service) execute(ctx context.Context, m *message.Message) (any, error) {
	ctx, cancel := wait.Within(ctx, directoryTimeout)
	defer cancel()
	switch {
	case m.Op == message.NODEREMOVE:
		return s.remove(ctx, m)
	case m.Op == message.RAISE:
		if _, err := s.decided(ctx, "upgrade the data format"); err != nil {
			return nil, err
		}
		return membership.Raise(ctx, s.host.Heap().RPC)
	// A FAULTS with the Size AllProcesses asks for the state of the nodes' processes, which only a launcher knows.
	case m.Op == message.FAULT, m.Op == message.HEAL, m.Op == message.FAULTS && m.Size != message.AllProcesses:
		return s.cfg.Faults(ctx, m)
	}
	return nil, control.NoLauncher(m)
}

// decided reads the directory linearizably. It gives up before a shell does, so that the user learns why action has failed.
func (s *Service) decided(ctx context.Context, action string) (*message.Directory, error) {
	ctx, cancel := wait.Within(ctx, majorityTimeout)
	defer cancel()
	d, err := s.host.Heap().RPC.Decided(ctx)
	if err != nil {
		return nil, message.Errorf(message.Unavailable, "cannot %s: node %s cannot reach a majority of the directory's owners; nothing was changed; run `status` to see which nodes to restart", action, s.host.ID())
	}
	return d, nil
}

// remove begins a node's removal, unless it has begun, and reports its progress. The directory's planner does the rest.
func (s *Service) remove(ctx context.Context, m *message.Message) (message.Removal, error) {
	id := message.NodeID(min(m.Value, message.MaxNodes)) // Value is the node to remove; min keeps a huge one from wrapping around
	polls := m.Size == message.RemovePoll                // the client only asks for the progress of a removal that it has begun
	d, err := s.decided(ctx, "remove node "+id.String())
	if err != nil && polls { // the removal goes on, so the client should go on waiting
		return message.Removal{Node: id, Text: fmt.Sprintf("node %s is leaving, but the directory has no majority", id)}, nil
	}
	if err != nil {
		return message.Removal{}, err
	}
	// The removal has begun already, perhaps on another node, so only report its progress (CONTROLPLANE2). A new request for a
	// node that is gone goes on to the check below.
	if n := d.Node(id); n != nil && n.Leaving && (polls || !n.Gone) {
		return ring.Removal(d, id), nil
	}

	// Check that the cluster can do without the node, and then record in the directory that it is leaving (Dismiss).
	companies, err := s.host.Heap().Companies(ctx)
	if err != nil {
		return message.Removal{}, err
	}
	alive := func(n message.NodeID) bool { return !s.cfg.Down(n) }
	needs, err := ring.CheckRemoval(d, id, alive, admin.Usage(companies))
	if needs != nil { // the data fits only with new shares of the memory, so record what each company needs
		err = s.host.Heap().RPC.Change(ctx, message.NEEDS, needs)
	}
	if err != nil {
		return message.Removal{}, err
	}
	return ring.Removal(d, id), membership.Dismiss(ctx, s.host.Heap().RPC, id)
}
