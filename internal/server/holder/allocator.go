package holder

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/run"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Allocator is this node's side of runs: it hands out what is set aside for it, and tells the companies. Package run
// decides; here are the messages, the clock and the file.
//
//	Take ─▶ stock ─▶ file ─▶ the user        (RUN1, RUN2: no message)
//	run  ─▶ stock.Due ─▶ RUN, CLAIM, SETTLE ─▶ leaders ─▶ stock
type Allocator struct {
	host      service.Host
	cfg       AllocatorConfig
	session   uint64
	wake      chan struct{} // has room for one
	tellSlots chan struct{} // TELLs that wait

	handed, runs, claims atomic.Uint64

	mu       sync.Mutex // guards what follows
	stock    *run.Stock
	file     *runFile      // nil until a run is asked for
	changed  chan struct{} // closed when something was told
	ended    bool          // nothing is handed out any more
	settling bool          // a task gives back what was not
	settled  bool          // that is done
}

var _ client.Runs = (*Allocator)(nil)

const (
	maxTells              = 64 // beyond them Busy
	tellTimeout           = time.Second
	leaderTimeout         = 3 * time.Second        // for what the runner asks of a leader
	recoveryRetryInterval = 200 * time.Millisecond // between attempts to settle what a process before had
)

// AllocatorConfig is what an Allocator needs from its node besides service.Host.
type AllocatorConfig struct {
	Session uint64    // as in Config
	Blocks  int       // blocks per run; 0 disables preallocation
	Started time.Time // when the node started

	// Admitted reports whether the directory knows of this start of the node.
	Admitted func() bool
}

// NewAllocator returns the Allocator of a node. Its background work starts when the node runs its services.
func NewAllocator(host service.Host, cfg AllocatorConfig) *Allocator {
	return &Allocator{host: host, cfg: cfg, session: cfg.Session, wake: make(chan struct{}, 1), tellSlots: make(chan struct{}, maxTells),
		stock: run.New(cfg.Blocks), changed: make(chan struct{})}
}

// Service returns the handlers and the background loop of the allocator.
func (s *Allocator) Service() service.Service {
	return service.Service{Name: "runs", Run: s.run, Tick: s.drain, Counters: s.counters, Gauges: s.gauges,
		Handlers: map[message.Op]service.Handler{message.TAKE: s.handleTake, message.TELL: s.handleTell}}
}

// RecoveryService returns the task that settles the runs of the node's earlier processes.
func (s *Allocator) RecoveryService() service.Service {
	return service.Service{Name: "earlier runs", Run: s.recoverSessions}
}

func (s *Allocator) now() time.Duration { return time.Since(s.cfg.Started) }

func (s *Allocator) wakeUp() {
	wait.Signal(s.wake)
}

// Take hands out a block of a size, if one is at hand.
func (s *Allocator) Take(size uint64) (message.Allocation, bool) {
	s.mu.Lock()
	out, ok, kick := s.stock.Take(size, s.now())
	if ok {
		if err := s.file.recordHanded(out); err != nil { // RUN2: what cannot be kept is not handed out, and neither is more
			s.host.Log().Error("write down which blocks are handed out", "error", err)
			s.stock.End()
			ok = false
		}
	}
	s.mu.Unlock()
	if kick {
		s.wakeUp()
	}
	if !ok {
		return message.Allocation{}, false
	}
	s.handed.Add(1)
	return message.Allocation{Address: out.Address, Size: size, State: message.Allocated,
		Blocks: []message.Block{{Address: out.Address, Size: size, Company: out.Company, Behind: out.Address}}}, true
}

// Handed says of which run a block is that the companies may not know to be handed out.
func (s *Allocator) Handed(a message.Addr) (session, number, handed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	number, handed, ok = s.stock.Handed(a)
	return s.session, number, handed, ok
}

// Tell waits until the companies know what was handed out when it was called, and until nothing is open; not for long.
func (s *Allocator) Tell(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	return s.waitReported(ctx, func() { s.stock.Tell(s.now()) })
}

func (s *Allocator) waitReported(ctx context.Context, mark func()) error {
	s.mu.Lock()
	mark()
	s.mu.Unlock()
	for {
		s.mu.Lock()
		telling, changed := s.stock.Telling(), s.changed
		s.mu.Unlock()
		if !telling {
			return nil
		}
		s.wakeUp()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// broadcast wakes who waits for something to be told.
func (s *Allocator) broadcast() {
	s.mu.Lock()
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
	s.wakeUp()
}

// run asks for what is due, until the node ends.
func (s *Allocator) run() {
	if s.cfg.Blocks == 0 {
		return
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-s.host.Context().Done():
			return
		case <-s.wake:
		case <-timer.C:
		}
		timer.Reset(s.step())
	}
}

func (s *Allocator) step() time.Duration {
	s.mu.Lock()
	asks, wait := s.stock.Due(s.now())
	s.mu.Unlock()
	for _, a := range asks {
		send := s.claimOrSettle
		if a.Kind == run.Run {
			send = s.requestRun
		}
		s.host.Go(func() { // at most one for each run and each size
			ctx, cancel := context.WithTimeout(s.host.Context(), leaderTimeout)
			defer cancel()
			send(ctx, a)
			s.broadcast()
		})
	}
	return wait
}

// newRequest is one of this node in its session.
func (s *Allocator) newRequest(op message.Op) *message.Message {
	m := message.New(op)
	m.Final, m.Value = s.host.ID(), s.session
	return m
}

// forward has a company's leader do m.
func (s *Allocator) forward(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error) {
	m.Source = s.host.ID()
	return s.host.Heap().Forward(ctx, c, m)
}

// requestRun asks for a run. That the company is asked is kept first: a run of which no answer comes is given back by the
// process that follows, or when this one ends.
func (s *Allocator) requestRun(ctx context.Context, ask run.Ask) {
	c, ok := s.host.Heap().Roomiest(ask.Size * ask.Count)
	if ok {
		ok = s.recordCompany(c)
	}
	var given *run.Given
	full := !ok
	if ok {
		m := s.newRequest(message.RUN)
		m.Size, m.Length = ask.Size, ask.Count
		a, err := s.forward(ctx, c, m)
		switch {
		case err != nil:
		case a.Status == message.Done:
			given = &run.Given{Company: c, Number: a.Token, End: a.Length, Pieces: a.Blocks}
			s.runs.Add(1)
		case a.Status == message.OutOfMemory:
			s.host.Heap().Roomy(c, a.Value)
			full = true
		default:
			full = true
		}
	}
	s.mu.Lock()
	s.stock.Gave(ask, given, full, s.now())
	s.mu.Unlock()
}

// recordCompany keeps that a company is asked.
func (s *Allocator) recordCompany(c message.CompanyID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	var err error
	if s.file == nil {
		s.file, err = createRunFile(s.host.Dir(), s.session, bootID())
	}
	if err == nil {
		err = s.file.recordCompany(c)
	}
	if err != nil {
		s.host.Log().Warn("this node cannot set blocks aside; allocations go the usual way", "error", err)
	}
	return err == nil
}

// claimOrSettle asks a company to take in what was handed out of a run, or to take it back.
func (s *Allocator) claimOrSettle(ctx context.Context, ask run.Ask) {
	m := s.newRequest(message.CLAIM)
	if ask.Kind == run.Settle {
		m.Op = message.SETTLE
	}
	m.Token, m.Size, m.Length, m.Index = ask.Number, ask.Handed, ask.End, ask.Order
	outcome, end := run.Unknown, uint64(0)
	a, err := s.forward(ctx, ask.Company, m)
	switch {
	case err != nil:
	case a.Status == message.Done:
		outcome, end = run.Did, a.Length
		s.claims.Add(1)
	case a.Status == message.Fenced:
		outcome = run.Fenced
	}
	s.mu.Lock()
	s.stock.Done(ask, outcome, end, s.now())
	s.mu.Unlock()
}

// DropStale forgets what was set aside here of companies that were restored from a snapshot since: they don't know it.
func (s *Allocator) DropStale(d *message.Directory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range d.Companies {
		if c := &d.Companies[i]; c.Restored > 0 {
			s.stock.Outgrow(c.ID, owner.FirstIndex(c.Restored))
		}
	}
}

// drain gives everything back when this node is to leave.
func (s *Allocator) drain() {
	me := s.host.Directory().Node(s.host.ID())
	if me == nil || !me.Leaving {
		return
	}
	s.mu.Lock()
	idle := s.settled || s.settling || s.file == nil
	s.mu.Unlock()
	if idle {
		return
	}
	s.host.Go(func() {
		ctx, cancel := context.WithTimeout(s.host.Context(), leaderTimeout)
		defer cancel()
		s.EndSession(ctx)
	})
}

// EndSession ends the session: what was not handed out comes back. What cannot be told now the next process tells.
func (s *Allocator) EndSession(ctx context.Context) {
	s.mu.Lock()
	rows, idle := s.stock.End(), s.file == nil || s.settled || s.settling
	s.ended = true
	s.settling = s.settling || !idle
	s.mu.Unlock()
	if idle {
		return
	}
	left := false
	if x, err := readRunFile(s.host.Dir(), s.session, bootID()); err == nil { // else the leaders settle it
		x.rows = rows
		left = s.settleSession(ctx, x)
	}
	if left {
		_ = removeRunFile(s.host.Dir(), s.session) // otherwise it is settled once more, which does nothing
	}
	s.mu.Lock()
	s.settling, s.settled = false, left
	s.mu.Unlock()
}

// Close lets go of the file. leave has seen to it that nothing is handed out any more.
func (s *Allocator) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		s.file.close()
	}
}

// settleSession has every company that was asked settle a session, and says whether all did.
func (s *Allocator) settleSession(ctx context.Context, x sessionRecord) bool {
	var wg sync.WaitGroup
	var failed atomic.Bool
	for _, c := range x.companies {
		wg.Go(func() {
			m := s.newRequest(message.SETTLE)
			m.Value, m.Length = x.session, 1
			for _, r := range x.rows {
				if r.Company == c {
					m.Blocks = append(m.Blocks, message.Block{Address: message.Addr(r.Number), Size: r.Handed})
				}
			}
			if a, err := s.forward(ctx, c, m); err != nil || a.Status != message.Done {
				failed.Store(true)
			}
		})
	}
	wg.Wait()
	return !failed.Load()
}

// recoverSessions gives back what the processes before this one had and did not hand out, as far as their files are to be
// relied on. The directory has to know this start first: then no older copy of the files is used.
func (s *Allocator) recoverSessions() {
	for _, session := range listRunFiles(s.host.Dir(), s.session) {
		x, err := readRunFile(s.host.Dir(), session, bootID())
		if err != nil {
			s.host.Log().Warn("which blocks an earlier start of this node handed out is unknown; all that it may have handed out stay allocated", "session", session, "why", err.Error())
			_ = removeRunFile(s.host.Dir(), session) // the leaders settle it
			continue
		}
		for !s.cfg.Admitted() || !s.trySettle(x) {
			select {
			case <-time.After(recoveryRetryInterval):
			case <-s.host.Context().Done():
				return
			}
		}
		if err := removeRunFile(s.host.Dir(), session); err != nil {
			s.host.Log().Warn("remove the list of blocks that an earlier start handed out", "error", err)
		}
	}
}

func (s *Allocator) trySettle(x sessionRecord) bool {
	ctx, cancel := context.WithTimeout(s.host.Context(), leaderTimeout)
	defer cancel()
	return s.settleSession(ctx, x)
}

// handleTake is TAKE: a client, another process, wants a block from this node.
func (s *Allocator) handleTake(m *message.Message, reply func(*message.Message)) {
	x, ok := s.Take(m.Size)
	if !ok {
		reply(m.Answer(message.Busy, "node "+s.host.ID().String()+" has no block of that size set aside; nothing was done, allocate the usual way"))
		return
	}
	a := m.Answer(message.Done, "")
	a.Address, a.Size, a.Blocks = x.Address, x.Size, x.Blocks
	reply(a)
}

// handleTell is TELL: what was handed out is to be known, all of it or that of one block's run.
func (s *Allocator) handleTell(m *message.Message, reply func(*message.Message)) {
	select {
	case s.tellSlots <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, "too many requests are waiting for this node to report its blocks; try again"))
		return
	}
	started := s.host.Go(func() {
		defer func() { <-s.tellSlots }()
		ctx, cancel := context.WithTimeout(s.host.Context(), tellTimeout)
		defer cancel()
		mark := func() { s.stock.Tell(s.now()) }
		if m.Address != 0 {
			mark = func() { s.stock.TellOf(m.Address) }
		}
		if err := s.waitReported(ctx, mark); err != nil {
			reply(m.Fail(err))
			return
		}
		reply(m.Answer(message.Done, ""))
	})
	if !started {
		<-s.tellSlots
		reply(m.Answer(message.Unavailable, "the node is stopping; nothing was done"))
	}
}

func (s *Allocator) counters() []message.Counter {
	return []message.Counter{{Name: "runs_handed_out", Value: s.handed.Load()}, {Name: "runs_set_aside", Value: s.runs.Load()}, {Name: "runs_claims", Value: s.claims.Load()}}
}

func (s *Allocator) gauges() []message.Counter {
	s.mu.Lock()
	x := s.stock.Stats()
	s.mu.Unlock()
	return []message.Counter{{Name: "runs", Value: x.Runs}, {Name: "runs_blocks_left", Value: x.Left}}
}
