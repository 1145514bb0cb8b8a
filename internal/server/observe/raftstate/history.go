package raftstate

import (
	"context"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"dmalloc/election"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/atomicfile"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	saveInterval = 100 * time.Millisecond // between two writes of the file, so that an election causes few
	// A checkpoint is a write of the file without a change of the history. After a crash of all owners, only the last checkpoint
	// tells how long a leader led. The interval between checkpoints grows while the leaders are stable.
	minCheckpoint, maxCheckpoint = 2 * time.Second, time.Minute
	// campaignPause is the number of election timeouts after which a candidate's next vote request counts as a new campaign.
	// Within one campaign, a candidate repeats its request after at most two election timeouts.
	campaignPause = 4
)

// Config is what a Server needs from its node besides the Host.
type Config struct {
	Dir      string
	Now      func() time.Time
	Election time.Duration        // the configured election timeout
	Slack    func() time.Duration // by how much a slow cluster exceeds it
	// Operations returns the last count operations that the node has applied, in one company or in all.
	Operations func(company message.CompanyID, all bool, count int) []message.LogLine
	// Reconcile returns when the node has made the membership changes that are due.
	Reconcile func(context.Context)
}

// Server records and reports one node's part in Raft. It is safe for concurrent use.
type Server struct {
	host    service.Host
	cfg     Config
	startMS int64         // when this process created the Server, in Unix milliseconds
	changed chan struct{} // capacity 1; wakes saveLoop

	mu      sync.Mutex
	history *election.History
}

// saved is the content of the file.
type saved struct {
	election.Record
	StoppedMS int64 `json:"stopped_ms,omitempty"` // written by older versions, at an orderly stop
}

// New returns a node's Server, with the history that the node has saved.
func New(host service.Host, cfg Config) *Server {
	s := &Server{host: host, cfg: cfg, startMS: cfg.Now().UnixMilli(), changed: make(chan struct{}, 1)}
	var file saved
	if data, err := os.ReadFile(s.path()); err != nil || json.Unmarshal(data, &file) != nil {
		file = saved{} // RAFTSTATE1
	}
	s.history = election.Restore(file.Record, file.StoppedMS)
	return s
}

func (s *Server) path() string { return filepath.Join(s.cfg.Dir, election.File) }

// Service returns the server's handlers and its loop.
func (s *Server) Service() service.Service {
	return service.Service{Name: "raft state", Run: s.saveLoop, Handlers: map[message.Op]service.Handler{
		message.ELECTIONS: s.answerElections,
		message.STEP:      s.answerStep,
		message.LOG:       s.answerLog,
		message.WHOISLEADER: func(m *message.Message, reply service.Reply) {
			var a *message.Message
			s.View(func(h *election.History) { a = h.Answer(m) })
			reply(a)
		},
	}}
}

// View calls f with the history locked. f must not change it.
func (s *Server) View(f func(*election.History)) {
	s.Update(func(h *election.History) bool {
		f(h)
		return false
	})
}

// Update calls f with the history locked, and saves the history if f reports a change.
func (s *Server) Update(f func(*election.History) (changed bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f(s.history) {
		wait.Signal(s.changed)
	}
}

// Count records a vote request or a vote. Raft's goroutines call it. s.election is the effective election timeout.
func (s *Server) Count(b election.Ballot) {
	s.Update(func(h *election.History) bool {
		return h.Count(b, s.cfg.Now().UnixMilli(), campaignPause*s.election().Milliseconds())
	})
}

// saveLoop writes the history after each change, at checkpoints, and when the node stops.
func (s *Server) saveLoop() {
	s.host.Go(s.sampleLoop)
	lastChange := time.Now()
	for ctx := s.host.Context(); ; wait.Sleep(ctx, saveInterval) { // the sleep keeps writes at least saveInterval apart
		select {
		case <-s.changed:
			lastChange = time.Now()
		case <-time.After(checkpointDelay(time.Since(lastChange))):
		case <-ctx.Done():
			s.save(true) // stopping
			return
		}
		s.save(false)
	}
}

// checkpointDelay returns the time until the next checkpoint, which grows while the history is unchanged.
func checkpointDelay(unchangedFor time.Duration) time.Duration {
	return min(max(unchangedFor/10, minCheckpoint), maxCheckpoint)
}

// save writes the history to its file. stopping means that the node is shutting down, which ends its own tenures.
func (s *Server) save(stopping bool) {
	var file saved
	s.Update(s.sampleAll) // brings the times at which the leaders were last heard up to date
	s.View(func(h *election.History) { file.Record = h.Checkpoint(stopping) })

	options := atomicfile.Options{NoSync: true, Remove: os.Remove}
	if err := atomicfile.WriteFile(os.OpenFile, s.path(), message.JSON(file), options); err != nil {
		s.host.Log().Debug("failed to save the election history", "error", err)
	}
}

// answerElections replies with as much of the newest history as fits into a message.
func (s *Server) answerElections(m *message.Message, reply service.Reply) {
	a := m.Answer(message.Done, "")
	// The limit is on each company's tenures and campaigns. Try without one, then with 128, and then halve it until the reply
	// fits.
	for limit := math.MaxInt; a.Data == nil || len(a.Data) > message.MaxData; limit = min(limit, 256) / 2 {
		var r election.Record
		s.View(func(h *election.History) { r = h.Record(limit) })
		if m.Value == election.AskRecord { // the caller wants the whole record, and not just the tenures
			a.Data = message.JSON(r)
		} else {
			a.Data = message.JSON(append([]message.Tenure{}, r.Tenures...)) // so that an empty list is [] rather than null
		}
	}
	reply(a)
}
