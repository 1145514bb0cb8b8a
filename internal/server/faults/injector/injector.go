package injector

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

const (
	exchangeTimeout = time.Second
	exchangeEvery   = time.Second // while a fault is active
)

// Config is what an Injector needs besides its host.
type Config struct {
	Allowed bool              // the node was started with --drills
	Client  transport.Config  // for connections to the other nodes, with this node's credentials
	Apply   func(faults.View) // puts the faults that affect this node into effect
}

// Injector holds one node's copy of the faults.
type Injector struct {
	host    service.Host
	cfg     Config
	link    *transport.Transport // nil unless faults are allowed
	changed chan struct{}        // wakes run

	mu    sync.Mutex // guards state, and orders the calls of Apply
	state state
}

// New returns an Injector.
func New(host service.Host, cfg Config) (_ *Injector, err error) {
	in := &Injector{host: host, cfg: cfg, changed: make(chan struct{}, 1)}
	if cfg.Allowed {
		in.link, err = transport.New(cfg.Client)
	}
	return in, err
}

// Service returns the hooks that run and close the Injector. It has no handlers, because package controlplane calls Execute.
func (in *Injector) Service() service.Service {
	svc := service.Service{Name: "injector"}
	if in.cfg.Allowed {
		svc.Run = in.run
		svc.Close = in.link.Close
	}
	return svc
}

// Execute serves FAULT, HEAL and FAULTS, and returns the data of the reply. Nodes also use FAULT among themselves, and m.Size
// tells the uses apart: FaultExchange carries another node's copy of the faults, and FaultForwarded marks a request that was
// passed on.
func (in *Injector) Execute(ctx context.Context, m *message.Message) (any, error) {
	switch {
	case !in.cfg.Allowed:
		return nil, refusal(in.host.ID())
	case m.Op == message.FAULTS:
		return describe(in.current().Faults.List(), time.Now()), nil
	case m.Op == message.FAULT && m.Size == message.FaultExchange:
		if err := in.merge(m.Data); err != nil {
			return nil, message.Errorf(message.InvalidArgument, "invalid list of faults: %v", err)
		}
		return in.current(), nil
	}

	// The node with the lowest ID among those that answer makes all changes, so that concurrent ones are not lost. The exchange
	// finds that node. A request is forwarded at most once.
	members := in.exchange(ctx)
	first := in.host.ID()
	for id, err := range members {
		if err == nil {
			first = min(first, id)
		}
	}
	if first != in.host.ID() && m.Size != message.FaultForwarded {
		forwarded := message.New(m.Op)
		forwarded.Client = m.Client
		forwarded.Seq = m.Seq
		forwarded.Data = m.Data
		forwarded.Size = message.FaultForwarded
		return in.call(ctx, first, forwarded)
	}

	result, err := in.change(m, members)
	if err == nil {
		in.exchange(ctx) // spreads the change
	}
	return result, err
}

// change applies a request to this node's copy. members is the result of an exchange, and tells which nodes can take part.
func (in *Injector) change(m *message.Message, members map[message.NodeID]error) (json.RawMessage, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if earlier := in.state.replyTo(m); earlier != nil { // a retry: INJECTOR2
		return earlier, nil
	}
	next, result, err := in.state.next(m, in.host.ID(), in.host.Directory(), members, time.Now())
	if err == nil {
		in.install(next)
	}
	return result, err
}

// merge replaces this node's copy with another node's, if that one is newer.
func (in *Injector) merge(data []byte) error {
	var theirs state
	if err := json.Unmarshal(data, &theirs); err != nil {
		return err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if theirs.newerThan(in.state) {
		in.install(theirs)
	}
	return nil
}

// install makes s this node's copy. in.mu is held.
func (in *Injector) install(s state) {
	s.Faults.Expire(time.Now())
	in.state = s
	view := s.Faults.For(in.host.ID(), len(in.host.Directory().Nodes))
	in.cfg.Apply(view)

	var active []string
	for _, f := range s.Faults.List() {
		active = append(active, f.String())
	}
	in.host.Log().Info("the injected faults have changed", "active", active)
	wait.Signal(in.changed)
}

// current returns this node's copy, after removing the faults that have expired.
func (in *Injector) current() state {
	in.mu.Lock()
	defer in.mu.Unlock()
	if end, ok := in.state.Faults.Next(); ok && !end.After(time.Now()) {
		in.install(in.state) // which removes the expired faults
	}
	return in.state
}

// exchange sends this node's copy to all others, and merges their copies. It returns the outcome for each: an error, or nil.
func (in *Injector) exchange(ctx context.Context) map[message.NodeID]error {
	ctx, cancel := wait.Within(ctx, exchangeTimeout)
	defer cancel()
	d := in.host.Directory()
	data := message.JSON(in.current())
	in.link.SetDirectory(d)

	var (
		calls   sync.WaitGroup
		mu      sync.Mutex
		members = map[message.NodeID]error{}
	)
	for _, n := range d.Present() {
		if n.ID == in.host.ID() {
			continue
		}
		calls.Go(func() {
			m := message.New(message.FAULT)
			m.Size = message.FaultExchange
			m.Data = data
			theirs, err := in.call(ctx, n.ID, m)
			if err == nil {
				err = in.merge(theirs)
			}
			mu.Lock()
			defer mu.Unlock()
			members[n.ID] = err
		})
	}
	calls.Wait()
	return members
}

// call sends a request to another node's Injector, and returns the data of the reply.
func (in *Injector) call(ctx context.Context, to message.NodeID, m *message.Message) (json.RawMessage, error) {
	m.Length = message.WithoutLauncher // so that the node acts as if the cluster had no launcher
	a, err := in.link.Call(ctx, to, m, nil)
	if err != nil {
		return nil, message.Errorf(message.Unavailable, "node %s is unreachable: %v", to, err)
	}
	return a.Data, a.Err()
}

// run ends faults on time, and repeats the exchange while any is active.
func (in *Injector) run() {
	ctx := in.host.Context()
	var exchanging sync.WaitGroup
	defer exchanging.Wait()

	// The exchange has its own goroutine, because a node that is down must not delay the end of a fault.
	exchanging.Go(func() {
		for wait.Sleep(ctx, exchangeEvery) {
			if len(in.current().Faults.List()) > 0 {
				in.exchange(ctx)
			}
		}
	})

	// Wake up when the next fault is due to end. The call of current then removes it.
	for {
		var due <-chan time.Time
		if end, ok := in.current().Faults.Next(); ok {
			due = time.After(time.Until(end))
		}
		select {
		case <-due:
		case <-in.changed:
		case <-ctx.Done():
			return
		}
	}
}
