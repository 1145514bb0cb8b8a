package repair

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// maxReloads is how many reloads in a row may fail to cure a replica before it is replaced.
	maxReloads = 3
	// relapseWithin is how soon the same damage must return for the previous repair to count as failed.
	relapseWithin = 5 * time.Second
	// pollInterval is how often a repair checks the progress of the replica that it has started or asked for.
	pollInterval = 10 * time.Millisecond
)

// retries separates the attempts to repair one replica. The first has no delay.
var retries = backoff.Exponential{First: 100 * time.Millisecond, Max: 30 * time.Second}

// Host is what this package needs of its node.
type Host interface {
	service.Host

	// FreshDirectory reads the directory linearizably, and makes it the cached one.
	FreshDirectory(context.Context) (*message.Directory, error)
	// AskOnce sends a request to another node, without retries.
	AskOnce(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error)
}

// Config is what the service needs besides its host.
type Config struct {
	// Restart starts a suspended replica again, with an empty state. It does nothing if the replica is being deleted.
	Restart func(*owner.Replica) error
	// Report is called when a case begins, and for each later stage. It must not block or call the service.
	Report func(message.Repair)
	Now    func() time.Time // the node's wall clock
}

// Service scrubs and repairs the replicas of one node.
type Service struct {
	host Host
	cfg  Config
	wake chan struct{} // capacity 1; a replica may have been withdrawn

	mu         sync.Mutex // guards the fields below
	cases      []message.Repair
	lastNumber uint64
	histories  map[message.CompanyID]*history
}

// history is what the service remembers about this node's replica of one company.
type history struct {
	repairing   bool // a goroutine is repairing it
	unconfirmed bool // it was reloaded, and has not agreed with a majority since

	// The last complete repair.
	what     string
	ended    time.Time
	attempts int // including those of the earlier repairs of which it was a relapse
}

// New returns the service.
func New(host Host, cfg Config) *Service {
	return &Service{host: host, cfg: cfg, wake: make(chan struct{}, 1), histories: map[message.CompanyID]*history{}}
}

// Service returns the hook that runs the service.
func (s *Service) Service() service.Service { return service.Service{Name: "repair", Run: s.run} }

// Wake makes the service look for withdrawn replicas. It does not block.
func (s *Service) Wake() { wait.Signal(s.wake) }

// run starts the scrub, and a repair for each replica that is withdrawn, until the node stops.
func (s *Service) run() {
	s.host.Go(s.scrubLoop)
	for {
		select {
		case <-s.wake:
		case <-s.host.Context().Done():
			return
		}
		for _, r := range s.host.Replicas() {
			if w := r.Withdrawal(); w != nil {
				s.start(r, w)
			}
		}
	}
}

// historyOf returns a company's history, and creates it if necessary. s.mu is held.
func (s *Service) historyOf(id message.CompanyID) *history {
	if s.histories[id] == nil {
		s.histories[id] = new(history)
	}
	return s.histories[id]
}

// start begins the repair of a withdrawn replica, unless it has begun.
func (s *Service) start(r *owner.Replica, w *owner.Withdrawal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.historyOf(r.ID)
	if h.repairing || s.host.Replica(r.ID) != r { // its repair may have ended just now
		return
	}
	h.repairing = true
	s.begin(r.ID, w.What, w.By, message.Reloading)

	attempts := 0
	if relapse := w.What == h.what && time.Since(h.ended) < relapseWithin; relapse {
		attempts = h.attempts
	}
	s.host.Go(func() {
		outcome, attempts := s.repair(r, attempts)
		if s.host.Context().Err() != nil {
			return
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		s.advance(r.ID, outcome)
		h.repairing = false
		h.what = w.What
		h.ended = time.Now()
		h.attempts = attempts
		s.Wake() // the new replica may have been withdrawn meanwhile
	})
}

// repair reloads or replaces a withdrawn replica, until one of them succeeds or the node stops. attempts counts those that have
// been made before. It returns the last stage, and the new count.
func (s *Service) repair(r *owner.Replica, attempts int) (message.RepairStage, int) {
	ctx := s.host.Context()
	filesDamaged := false
	for ; ; attempts++ {
		if attempts > 0 && !wait.Sleep(ctx, retries.Delay(attempts-1)) {
			return "", attempts
		}

		w := r.Withdrawal()
		mayReload := w.Stored == nil && !s.outvotedAgain(r.ID, w)
		reloadFails := !mayReload || filesDamaged || attempts >= maxReloads
		mayReplace := !w.InDoubt || filesDamaged // REPAIR4
		if s.leaving(r) || (reloadFails && mayReplace) {
			next, err := s.replace(ctx, r)
			if err == nil {
				return message.Replaced, attempts + 1
			}
			s.failed(r, "replace", err)
			s.setStage(r.ID, message.Unrepaired)
			if next != r { // the replacement was withdrawn in its turn
				r, filesDamaged = next, false
				continue
			}
		}

		if mayReload {
			next, err := s.reload(ctx, r)
			if err == nil {
				return message.Reloaded, attempts + 1
			}
			s.failed(r, "reload", err)
			r, filesDamaged = next, message.CodeOf(err) == message.Corrupt
		}
	}
}

// outvotedAgain reports whether a comparison has withdrawn a replica that no comparison has confirmed since its reload (REPAIR3).
func (s *Service) outvotedAgain(id message.CompanyID, w *owner.Withdrawal) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return w.By == message.FoundByComparison && !w.InDoubt && s.historyOf(id).unconfirmed
}

// setUnconfirmed sets history.unconfirmed.
func (s *Service) setUnconfirmed(id message.CompanyID, unconfirmed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.historyOf(id).unconfirmed = unconfirmed
}

// failed logs why an attempt has failed, which the stages do not say.
func (s *Service) failed(r *owner.Replica, action string, err error) {
	if s.host.Context().Err() != nil {
		return
	}
	log := s.host.Log().With("company", r.ID, "replica", r.Replica, "error", err)
	if stored := r.Withdrawal().Stored; stored != nil {
		log = log.With("damage", stored)
	}
	log.Warn("failed to " + action + " a damaged replica")
}
