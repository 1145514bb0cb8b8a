package holder

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/runs"
	"dmalloc/internal/core/leases/prealloc"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Allocator serves small allocations from runs: batches of blocks that a company has preallocated for this node. A prealloc.Pool
// makes the decisions, and Allocator adds the messages, the clock, the lock and the run file, which records the blocks in use for
// the node's next process. It implements runs.Local and is safe for concurrent use.
//
// The life of a run, with the request that the node sends to the company at each stage:
//
//	RUN     The company reserves the run's blocks, and opens the first few. It treats an open block as allocated, so Take can hand
//	        it out without a message.
//	CLAIM   The node reports how many blocks it has handed out, and has further ones opened. A CLAIM can also close the run, which
//	        gives up the blocks that are still open. The company then knows exactly which blocks are in use.
//	SETTLE  The run ends, and the company frees the blocks that were never handed out. One SETTLE can also end all runs of a
//	        session: see EndSession and recoverSessions.
//
// The goroutine of the method run ("the loop") asks the pool which of these requests are due, and starts them.
type Allocator struct {
	host      service.Host
	cfg       AllocatorConfig
	session   uint64        // cfg.Session, which identifies this process of the node
	wake      chan struct{} // wakes the loop; capacity 1
	tellSlots chan struct{} // semaphore for pending TELL requests

	handed, runs, claims atomic.Uint64 // metrics: blocks handed out, runs granted, and successful CLAIMs and SETTLEs

	mu       sync.Mutex     // guards the fields below
	stock    *prealloc.Pool // the pool: the runs, and the blocks that are left in them
	file     *runFile       // nil until the first run is requested
	changed  chan struct{}  // closed and replaced whenever a request to a leader finishes
	ended    bool           // EndSession has been called, so no more blocks are handed out
	settling bool           // a call of EndSession is returning the unused blocks
	settled  bool           // such a call has succeeded in all companies
}

var _ runs.Local = (*Allocator)(nil)

const (
	maxTells              = 64 // further requests get Busy
	tellTimeout           = time.Second
	leaderTimeout         = 3 * time.Second        // for a request to a leader
	recoveryRetryInterval = 200 * time.Millisecond // between attempts to settle an earlier session
)

// AllocatorConfig holds what an Allocator needs from its node besides service.Host.
type AllocatorConfig struct {
	Session uint64    // as in Config
	Blocks  int       // blocks per run; 0 disables preallocation
	Started time.Time // when the node started

	// Admitted reports whether the directory knows of this start of the node.
	Admitted func() bool
}

// NewAllocator returns the Allocator of a node. Its background work starts when the node runs its services.
func NewAllocator(host service.Host, cfg AllocatorConfig) *Allocator {
	return &Allocator{
		host:      host,
		cfg:       cfg,
		session:   cfg.Session,
		wake:      make(chan struct{}, 1),
		tellSlots: make(chan struct{}, maxTells),
		stock:     prealloc.New(cfg.Blocks),
		changed:   make(chan struct{}),
	}
}

// Service returns the service for runs: the TAKE and TELL handlers, and the loop that requests and claims runs.
func (s *Allocator) Service() service.Service {
	return service.Service{
		Name:     "runs",
		Run:      s.run,
		Tick:     s.drain,
		Counters: s.counters,
		Gauges:   s.gauges,
		Handlers: map[message.Op]service.Handler{message.TAKE: s.handleTake, message.TELL: s.handleTell},
	}
}

// RecoveryService returns the task that settles the runs of the node's earlier processes.
func (s *Allocator) RecoveryService() service.Service {
	return service.Service{Name: "earlier runs", Run: s.recoverSessions}
}

func (s *Allocator) now() time.Duration { return time.Since(s.cfg.Started) }

func (s *Allocator) wakeUp() {
	wait.Signal(s.wake)
}

// Take hands out a preallocated block of the given size. It returns false if none is available.
func (s *Allocator) Take(size uint64) (message.Allocation, bool) {
	s.mu.Lock()
	out, ok, requestDue := s.stock.Take(size, s.now()) // requestDue: the pool now has a request for the loop to send
	if ok {
		// RUN2: a block that cannot be recorded is not handed out, nor is any later one.
		if err := s.file.recordHanded(out); err != nil {
			s.host.Log().Error("cannot record which preallocated blocks are in use", "error", err)
			s.stock.End() // the pool hands out nothing more
			ok = false
		}
	}
	s.mu.Unlock()

	if requestDue {
		s.wakeUp()
	}
	if !ok {
		return message.Allocation{}, false
	}
	s.handed.Add(1)
	// The block does not span companies, so the address at which it is stored (Behind) is its own.
	return message.Allocation{
		Address: out.Address,
		Size:    size,
		State:   message.Allocated,
		Blocks:  []message.Block{{Address: out.Address, Size: size, Company: out.Company, Behind: out.Address}},
		Handle:  message.Handle{Address: out.Address, Size: size, Serial: out.Number},
	}, true
}

// Handed looks up the block at a, if it was handed out and its company may not know that yet. It returns the session and number
// that identify the block's run, and how many blocks of that run were handed out. Otherwise ok is false.
func (s *Allocator) Handed(a message.Addr) (session, number, handed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	number, handed, ok = s.stock.Handed(a)
	return s.session, number, handed, ok
}

// Tell closes all runs. It waits until the companies know of all blocks handed out before the call, and no block is open. It
// gives up after one second.
func (s *Allocator) Tell(ctx context.Context) error {
	ctx, cancel := wait.Within(ctx, tellTimeout)
	defer cancel()
	return s.waitReported(ctx, func() { s.stock.CloseAll(s.now()) })
}

// waitReported calls mark under the lock, which marks runs as to be closed. It then waits until the loop has closed them all.
func (s *Allocator) waitReported(ctx context.Context, mark func()) error {
	s.mu.Lock()
	mark()
	s.mu.Unlock()
	for {
		s.mu.Lock()
		closing := s.stock.Closing()
		changed := s.changed
		s.mu.Unlock()
		if !closing {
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

// broadcast wakes all callers of waitReported, and the loop.
func (s *Allocator) broadcast() {
	s.mu.Lock()
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
	s.wakeUp()
}

// run sends the requests that are due until the node stops.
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

// step starts the requests that are due, and returns the time until the next step.
func (s *Allocator) step() time.Duration {
	s.mu.Lock()
	asks, pause := s.stock.Due(s.now()) // the requests to send: for a new run, a claim or a settlement
	s.mu.Unlock()
	for _, a := range asks {
		send := s.claimOrSettle
		if a.Kind == prealloc.Run {
			send = s.requestRun
		}
		s.host.Go(func() { // at most one for each run and each size
			ctx, cancel := wait.Within(s.host.Context(), leaderTimeout)
			defer cancel()
			send(ctx, a)
			s.broadcast()
		})
	}
	return pause
}

// newRequest returns a request that names this node.
func (s *Allocator) newRequest(op message.Op) *message.Message {
	m := message.New(op)
	m.Final = s.host.ID() // the node whose run it is
	return m
}

// forward sends m to the company's leader.
func (s *Allocator) forward(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error) {
	m.Source = s.host.ID()
	return s.host.Heap().RPC.Forward(ctx, c, m)
}

// requestRun asks a company for a run. It records the company first, so that a run whose response is lost is still
// returned, by EndSession or by the next process.
func (s *Allocator) requestRun(ctx context.Context, ask prealloc.Ask) {
	c, ok := s.host.Heap().Memory.Roomiest(ask.Size*ask.Count, nil) // chooses a company with space for the whole run
	if ok {
		ok = s.recordCompany(c)
	}

	var given *prealloc.Given // nil unless the company grants the run
	full := !ok               // there is no space, or the company has refused; the pool then waits longer before it asks again
	if ok {
		m := s.newRequest(message.RUN)
		message.Set(m, message.RunRequest{Session: s.session, BlockSize: ask.Size, Count: ask.Count})
		a, err := s.forward(ctx, c, m)
		switch {
		case err != nil: // no reply
		case a.Status == message.Done:
			given = &prealloc.Given{Company: c, Number: a.RunReply().Run, End: a.RunReply().End, Pieces: a.Blocks}
			s.runs.Add(1)
			// A packed cluster fills its companies one after another. Update the client's estimate of this one's free space, so
			// that the next run leaves headroom.
			if r := s.host.Replica(c); r != nil && s.host.Directory().Settings.Packed {
				s.host.Heap().Memory.SetFreeSpace(c, r.Status().Room)
			}
		case a.Status == message.OutOfMemory:
			s.host.Heap().Memory.SetFreeSpace(c, a.AllocReply().Largest) // so that Roomiest does not choose it again
			full = true
		default:
			full = true
		}
	}

	s.mu.Lock()
	s.stock.Gave(ask, given, full, s.now()) // reports the outcome to the pool
	s.mu.Unlock()
}

// recordCompany notes in the run file that a company is asked for a run, and reports whether that succeeded.
func (s *Allocator) recordCompany(c message.CompanyID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	var err error
	if s.file == nil {
		s.file, err = createRunFile(s.host.Dir(), s.session, platform.BootID())
	}
	if err == nil {
		err = s.file.recordCompany(c)
	}
	if err != nil {
		s.host.Log().Warn("cannot preallocate blocks; falling back to regular allocation", "error", err)
	}
	return err == nil
}

// claimOrSettle tells a company how many blocks of a run were handed out (CLAIM), or returns the rest of the run (SETTLE).
func (s *Allocator) claimOrSettle(ctx context.Context, ask prealloc.Ask) {
	m := s.newRequest(message.CLAIM)
	if ask.Kind == prealloc.Settle {
		m.Op = message.SETTLE
	}
	m.Index = ask.Order // the claim's sequence number within its run
	message.Set(m, message.ClaimRequest{Session: s.session, Run: ask.Number, Allocated: ask.Handed, End: ask.End})

	// Translate the reply for the pool: it is Did on success, Fenced if the company no longer has the run, and otherwise Unknown.
	// end is the index in the run below which blocks are now open.
	outcome, end := prealloc.Unknown, uint64(0)
	a, err := s.forward(ctx, ask.Company, m)
	switch {
	case err != nil:
	case a.Status == message.Done:
		outcome, end = prealloc.Did, a.RunReply().End
		s.claims.Add(1)
	case a.Status == message.Fenced:
		outcome = prealloc.Fenced
	}

	s.mu.Lock()
	s.stock.Done(ask, outcome, end, s.now())
	s.mu.Unlock()
}

// DropStale forgets the runs that a company granted before it was restored from a snapshot, because it no longer knows
// them.
func (s *Allocator) DropStale(d *message.Directory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A run's number is at least the first log index of the generation that granted it, so lower numbers are from before.
	for i := range d.Companies {
		if c := &d.Companies[i]; c.Restored > 0 { // the generation that the last restore started
			s.stock.DropGeneration(c.ID, owner.FirstIndex(c.Restored))
		}
	}
}

// drain ends the session once the directory says that this node is leaving the cluster. It runs on every tick.
func (s *Allocator) drain() {
	me := s.host.Directory().Node(s.host.ID())
	if me == nil || !me.Leaving {
		return
	}

	s.mu.Lock()
	nothingToSettle := s.settled || s.settling || s.file == nil
	s.mu.Unlock()
	if nothingToSettle {
		return
	}
	s.host.Go(func() {
		ctx, cancel := wait.Within(s.host.Context(), leaderTimeout)
		defer cancel()
		s.EndSession(ctx)
	})
}

// EndSession stops handing out blocks and returns the unused ones to their companies. If that fails, the node's next
// process does it from the run file. Without a usable file, the companies' leaders end the session by themselves (package node,
// orphaned_runs.go). They lack the counts, so all blocks that were open then stay allocated (RUN5).
func (s *Allocator) EndSession(ctx context.Context) {
	s.mu.Lock()
	rows := s.stock.End() // how many blocks of each run were handed out
	nothingToSettle := s.file == nil || s.settled || s.settling
	s.ended = true
	s.settling = s.settling || !nothingToSettle // this call takes on the work, unless it returns below
	s.mu.Unlock()
	if nothingToSettle {
		return
	}

	// The run file supplies the companies that were asked for a run, including any whose reply was lost. The counts come from
	// the pool.
	settled := false
	record, err := readRunFile(s.host.Dir(), s.session, platform.BootID())
	if err == nil { // otherwise the leaders settle the session
		record.rows = rows
		settled = s.settleSession(ctx, record)
	}
	if settled {
		_ = removeRunFile(s.host.Dir(), s.session) // if this fails, settling again is harmless
	}

	s.mu.Lock()
	s.settling = false
	s.settled = settled
	s.mu.Unlock()
}

// Close closes the run file. Call it after EndSession, which ensures that no more blocks are handed out.
func (s *Allocator) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		s.file.close()
	}
}

// settleSession sends SETTLE to every company that a session has asked for a run, and reports whether all succeeded.
func (s *Allocator) settleSession(ctx context.Context, x sessionRecord) bool {
	var wg sync.WaitGroup
	var failed atomic.Bool
	for _, c := range x.companies {
		wg.Go(func() {
			m := s.newRequest(message.SETTLE)
			message.Set(m, message.SettleAllRequest{Session: x.session, Counted: true}) // Counted: m.Blocks has the counts
			for _, r := range x.rows {
				if r.Company == c {
					m.Blocks = append(m.Blocks, message.RunCount{Run: r.Number, Allocated: r.Handed}.Block())
				}
			}
			a, err := s.forward(ctx, c, m)
			if err != nil || a.Status != message.Done {
				failed.Store(true)
			}
		})
	}
	wg.Wait()
	return !failed.Load()
}

// recoverSessions returns the unused blocks of this node's earlier processes, if their run files can be trusted. It first
// waits until the directory knows of this start, which proves that the data directory is not an old copy.
func (s *Allocator) recoverSessions() {
	for _, session := range listRunFiles(s.host.Dir(), s.session) {
		x, err := readRunFile(s.host.Dir(), session, platform.BootID())
		if err != nil {
			s.host.Log().Warn("cannot determine which preallocated blocks were used before the restart; all that may be in use stay allocated",
				"session", session, "why", err.Error())
			_ = removeRunFile(s.host.Dir(), session) // the leaders settle the session: see EndSession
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
			s.host.Log().Warn("cannot remove the preallocation record of an earlier run", "error", err)
		}
	}
}

func (s *Allocator) trySettle(x sessionRecord) bool {
	ctx, cancel := wait.Within(s.host.Context(), leaderTimeout)
	defer cancel()
	return s.settleSession(ctx, x)
}

// handleTake hands out a block to a client in another process.
func (s *Allocator) handleTake(m *message.Message, reply func(*message.Message)) {
	x, ok := s.Take(m.Size)
	if !ok {
		reply(m.Answer(message.Busy, "node "+s.host.ID().String()+" has no preallocated block of that size; nothing was changed; use a regular allocation"))
		return
	}
	a := m.Answer(message.Done, "")
	a.Address = x.Address
	a.Blocks = x.Blocks
	message.Set(a, message.AllocatedReply{Size: x.Size, Serial: x.Handle.Serial})
	reply(a)
}

// handleTell replies when the companies know what was handed out: of all runs, or of the run that contains m.Address.
func (s *Allocator) handleTell(m *message.Message, reply func(*message.Message)) {
	select {
	case s.tellSlots <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, "too many requests are waiting for this node to report its preallocated blocks; try again"))
		return
	}

	started := s.host.Go(func() {
		defer func() { <-s.tellSlots }()
		ctx, cancel := wait.Within(s.host.Context(), tellTimeout)
		defer cancel()
		mark := func() { s.stock.CloseAll(s.now()) }
		if m.Address != 0 {
			mark = func() { s.stock.CloseRunOf(m.Address) }
		}
		if err := s.waitReported(ctx, mark); err != nil {
			reply(m.Fail(err))
			return
		}
		reply(m.Answer(message.Done, ""))
	})
	if !started {
		<-s.tellSlots
		reply(m.Answer(message.Unavailable, "the node is stopping; nothing was changed"))
	}
}

func (s *Allocator) counters() []message.Counter {
	return []message.Counter{
		{Name: "runs_handed_out", Value: s.handed.Load()},
		{Name: "runs_set_aside", Value: s.runs.Load()},
		{Name: "runs_claims", Value: s.claims.Load()},
	}
}

func (s *Allocator) gauges() []message.Counter {
	s.mu.Lock()
	x := s.stock.Stats()
	s.mu.Unlock()
	return []message.Counter{{Name: "runs", Value: x.Runs}, {Name: "runs_blocks_left", Value: x.Left}}
}
