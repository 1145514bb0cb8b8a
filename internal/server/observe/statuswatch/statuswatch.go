package statuswatch

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/server/observe/stats"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

const (
	maxPolls        = 256                    // polls that wait at one time; more get Busy
	maxPollTime     = 10 * time.Second       // for which a poll is held
	idleAfter       = 15 * time.Second       // without a poll, until the server stops collecting
	maxVotes        = 256                    // kept for the next poll
	voteDedupWindow = 50 * time.Millisecond  // within which equal votes count as one
	rateWindow      = 900 * time.Millisecond // over which rates are measured
	minRateWindow   = 200 * time.Millisecond // until the first rates are reported
)

// Config is what a Server needs from its node besides the Host.
type Config struct {
	Stats       *stats.Stats
	Status      func() message.NodeStatus
	ReportVotes func(on bool) // turns the calls of RecordVote on or off
}

// Server serves the long polls of one node. It is safe for concurrent use.
type Server struct {
	host  service.Host
	cfg   Config
	slots chan struct{} // a semaphore for the waiting polls

	mu          sync.Mutex    // guards the fields below
	active      bool          // there has been a recent poll
	lastPoll    time.Time     // when the last poll arrived
	version     uint64        // counts events; never 0, so a first poll, which has seen version 0, is answered at once
	changed     chan struct{} // closed and replaced by advance
	votes       []recordedVote
	windowStart *stats.Sample  // the sample at the start of the rate window
	rates       []message.Work // the latest result of currentRates
}

// recordedVote is a vote, with the version that it created.
type recordedVote struct {
	message.Vote
	version uint64
	at      time.Time
}

// New returns a node's status watch.
func New(host service.Host, cfg Config) *Server {
	return &Server{
		host:    host,
		cfg:     cfg,
		slots:   make(chan struct{}, maxPolls),
		version: 1,
		changed: make(chan struct{}),
	}
}

// Service returns the server's handler and hooks.
func (s *Server) Service() service.Service {
	return service.Service{
		Name:     "status watch",
		Handlers: map[message.Op]service.Handler{message.PULSE: s.handlePoll},
		Learn:    func(*message.Directory) { s.Notify() }, // a new directory is an event
		Tick:     s.stopIfIdle,
	}
}

// Notify reports an event, which ends all waiting polls.
func (s *Server) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active {
		s.advance()
	}
}

// advance increments the version and wakes the waiting polls. s.mu is held.
func (s *Server) advance() {
	s.version++
	close(s.changed)
	s.changed = make(chan struct{})
}

// RecordVote records a vote for the next polls. Raft's goroutines call it.
func (s *Server) RecordVote(v message.Vote) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if !s.active {
		return
	}
	repeated := slices.ContainsFunc(s.votes, func(x recordedVote) bool {
		return x.Vote == v && now.Sub(x.at) < voteDedupWindow
	})
	if repeated { // a candidate sends the same request to every voter
		return
	}

	s.advance()
	if len(s.votes) == maxVotes {
		s.votes = slices.Delete(s.votes, 0, 1)
	}
	s.votes = append(s.votes, recordedVote{v, s.version, now})
}

// stopIfIdle stops collecting when nobody has polled for a while (STATUSWATCH1).
func (s *Server) stopIfIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active && time.Since(s.lastPoll) > idleAfter {
		s.active = false
		s.votes = nil
		s.windowStart = nil
		s.rates = nil
		s.cfg.ReportVotes(false)
	}
}

// subscribe starts collecting, and returns a channel that the next event closes. seen is the version that the client has. If
// that is not the current one, the client needs a reply at once, and subscribe returns nil.
func (s *Server) subscribe(seen uint64) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastPoll = time.Now()
	if !s.active {
		s.active = true
		s.windowStart = s.cfg.Stats.Sample(s.lastPoll)
		s.cfg.ReportVotes(true)
	}
	if seen != s.version {
		return nil
	}
	return s.changed
}

// handlePoll serves PULSE. It replies at the next event, or when the poll times out.
func (s *Server) handlePoll(m *message.Message, reply service.Reply) {
	next := s.subscribe(m.PulseRequest().After)
	requested := time.Duration(min(m.PulseRequest().WaitMS, math.MaxInt32)) * time.Millisecond // min prevents an overflow
	timeout := min(requested, maxPollTime)
	if next == nil || timeout == 0 {
		reply(s.response(m, 0))
		return
	}

	select {
	case s.slots <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, fmt.Sprintf(
			"node %s already has %d pending status polls, which is the limit; use STATUS instead", s.host.ID(), maxPolls)))
		return
	}

	begin := time.Now()
	started := s.host.Go(func() {
		defer func() { <-s.slots }()
		timer := time.NewTimer(timeout)
		defer timer.Stop()
		select {
		case <-next:
		case <-timer.C:
		case <-s.host.Context().Done():
			reply(m.Answer(message.Unavailable, "the node is stopping"))
			return
		}
		reply(s.response(m, time.Since(begin)))
	})
	if !started {
		<-s.slots
		reply(m.Answer(message.Unavailable, "the node is stopping"))
	}
}

// response returns the node's status, with the votes since the version that the poll names. held is how long the poll has
// waited.
func (s *Server) response(m *message.Message, held time.Duration) *message.Message {
	a := m.Answer(message.Done, "")
	out := message.Pulse{HeldMS: held.Milliseconds()}

	s.mu.Lock()
	a.Value = s.version // the client sends it back in its next poll (STATUSWATCH2)
	seen := m.PulseRequest().After
	fromEarlierProcess := seen > s.version // the node has restarted since, so the client has seen none of these votes
	for _, v := range s.votes {
		if v.version > seen || fromEarlierProcess {
			out.Votes = append(out.Votes, v.Vote)
		}
	}
	out.Work = s.currentRates(time.Now())
	s.mu.Unlock()
	out.NodeStatus = s.cfg.Status()
	out.Epoch = s.host.Directory().Epoch
	a.Data = message.JSON(out)
	return a
}

// currentRates returns the rates of about the last second, or nil before they are known. All polls share one window. The first
// rates come early, after minRateWindow, but the window starts again only when it has lasted for rateWindow. s.mu is held.
func (s *Server) currentRates(now time.Time) []message.Work {
	if s.windowStart == nil { // the server is not collecting
		return s.rates
	}
	took := now.Sub(s.windowStart.At)
	window := minRateWindow
	if s.rates != nil {
		window = rateWindow
	}
	if took < window {
		return s.rates
	}

	t := s.cfg.Stats.Sample(now)
	s.rates = t.Since(s.windowStart)
	if took >= rateWindow {
		s.windowStart = t
	}
	return s.rates
}
