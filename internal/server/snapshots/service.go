package snapshots

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/image"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/store"
	"dmalloc/message"
)

// album is what this node has of snapshots of the whole heap: it draws the companies that are cut here, keeps what belongs to a
// snapshot on the directory's list, and gives it to others.
//
//	a cut is applied ─▶ cut ─▶ draw ─▶ label "cut TOKEN COMPANY" ─▶ KEPT tells its name
//	STORE of the snapshot's own piece ─▶ label "snap ID" keeps those of its companies that are here; the cuts' labels go
//	the directory's list ─▶ tidy ─▶ what is missing here is fetched, and what is not listed goes
type Service struct {
	host  service.Host
	cfg   Config
	queue chan pendingCut
	wake  chan struct{} // the list of snapshots, or who owns what, has changed; has room for one

	mu      sync.Mutex // guards what follows
	opened  *store.Store
	results map[cutID]*cutResult
	// labels are those that this process has made, and when. Until a snapshot is on the list nothing else keeps its parts.
	recent map[string]time.Time

	previous map[message.CompanyID]*company.Drawn // only run uses it
	uploads  uploadTable
	schedule scheduleTimer // only watch uses it

	scheduledRunning atomic.Bool // a task takes a snapshot on schedule
}

// Config is what the service needs from its node besides [service.Host]. All functions are required.
type Config struct {
	// Reserve is the number of bytes of the disk that the store leaves free for the log.
	Reserve uint64
	// FreeSpace returns the number of free bytes on the disk.
	FreeSpace func() uint64

	// Open reports whether the node has finished opening its replicas. Until then, entries are being replayed.
	Open func() bool
	// Admitted reports whether the node has seen a directory that knows of its current start.
	Admitted func() bool
	// Started is when the node started. The schedule measures its intervals from there.
	Started time.Time
	// Now reads the node's wall clock, including injected skew.
	Now func() time.Time
	// RefreshDirectory fetches the newest directory and waits for it.
	RefreshDirectory func()

	// Seeds returns the local replicas that need a seed under directory d.
	Seeds func(d *message.Directory) Seeds
	// SeedReady tells the node that a missing seed has arrived, so that it can start the replica.
	SeedReady func()
}

// New returns the snapshot service of a node. It opens no files.
func New(host service.Host, cfg Config) *Service {
	return &Service{host: host, cfg: cfg, queue: make(chan pendingCut, maxQueuedCuts), wake: make(chan struct{}, 1), results: map[cutID]*cutResult{}, recent: map[string]time.Time{}, previous: map[message.CompanyID]*company.Drawn{}}
}

// Service returns the handlers and callbacks that the node must call.
func (s *Service) Service() service.Service {
	return service.Service{
		Name: "snapshots",
		Handlers: map[message.Op]service.Handler{
			message.KEPT:  s.handleKept,
			message.CHECK: s.handleCheck,
			message.FETCH: s.handleFetch,
			message.STORE: s.handleStore,
		},
		Run:     s.run,
		Applied: s.enqueueCuts,
		Learn:   s.learn,
		Tick:    s.runSchedule,
		Close:   s.close,
	}
}

// openStore opens the files when somebody needs them first: most clusters have no snapshot.
func (s *Service) openStore() (*store.Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opened != nil {
		return s.opened, nil
	}
	st, err := store.Open(store.Config{Dir: filepath.Join(s.host.Dir(), storeDir), Least: s.cfg.Reserve, Free: s.cfg.FreeSpace})
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", s.host.ID(), err)
	}
	s.opened = st
	return st, nil
}

func (s *Service) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opened == nil {
		return nil
	}
	return s.opened.Close()
}

// run draws what was cut, and tidies up, until the node ends.
func (s *Service) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-s.host.Context().Done():
			return
		case <-s.wake:
			timer.Reset(reconcileDelay) // more may follow
		case <-timer.C:
			next := s.reconcile()
			if again := s.fetchOrphans(); again > 0 && (next == 0 || again < next) {
				next = again
			}
			if next > 0 {
				timer.Reset(next)
			}
		case c := <-s.queue:
			kept, err := s.writeCut(c)
			c.End()
			if err != nil {
				s.host.Log().Warn("write a company for a snapshot", "company", c.company, "error", err)
			}
			s.finishCut(c.cutID, kept, err)
			s.triggerReconcile() // when it is time to forget this one
		}
	}
}

const storeDir = "snapshots" // in the node's directory

const snapshotPrefix = "snap " // before a snapshot's id

// manifestChunk is a snapshot's own piece, which the value of its label is the body of.
func manifestChunk(body []byte) image.Piece { return image.Piece{Kind: image.List, Body: body} }

// neverUsed says whether this node has never had a snapshot: then there is nothing to open.
func (s *Service) neverUsed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opened != nil {
		return false
	}
	_, err := os.Stat(filepath.Join(s.host.Dir(), storeDir))
	return errors.Is(err, fs.ErrNotExist)
}
