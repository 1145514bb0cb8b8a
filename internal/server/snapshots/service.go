package snapshots

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// Service stores and serves one node's share of the heap's snapshots. This file has its state, opens its store, and has its main
// goroutine, run, which writes the cuts and reconciles. Most groups of fields belong to another file, which their comment names.
type Service struct {
	host  service.Host
	cfg   Config
	queue chan pendingCut // the cuts that run has yet to write
	wake  chan struct{}   // asks run to reconcile; capacity 1

	// The chunk store. It has a lock of its own, because opening it after a crash takes long.
	storeMu  sync.Mutex        // guards the next two fields
	opened   *chunkstore.Store // the store in use; nil until openStore is first called
	setAside []*oldStore       // earlier stores, which were damaged (setaside.go)

	// work is a counter that the store raises as it works. Clients poll it to see progress (SNAPSHOTS6). It is read without
	// storeMu.
	work atomic.Uint64

	mu sync.Mutex // guards the fields from results to seen

	// Snapshots that are being taken (cut.go), each identified by its client's token.
	results map[cutID]*cutResult // the outcomes of recent cuts, and the requests that wait for them

	// Garbage collection (gc.go), by the name of a label.
	recent map[string]protection // the labels that this process has recently written, and that the collector must spare
	// removals holds the labels that the current garbage collection may delete. The collector and protectLabel, which a writer of
	// the label calls, race for the label's Once. If protectLabel wins, the label stays. Otherwise it waits for the deletion.
	removals map[string]*sync.Once

	// Clients that are finishing a snapshot (cut.go), by token.
	awaited map[uint64]time.Time      // when the client last polled; its cuts are kept for cutTTL after that
	stored  map[uint64]storedManifest // the manifest that it has stored, so that a cut that is written later can be cleaned up

	measured *measurement // the latest measurement of the snapshots' sizes (measure.go); nil before the first

	// The report of missing parts (copies.go).
	copies  map[string]*localCopy // by snapshot ID: what this node has of it
	current bool                  // copies has every snapshot from before this node's start, so any other is new

	verifications map[string]*verification // readings of all chunks of a snapshot (verify.go), by its ID or message.AllSnapshots
	seen          message.Directory        // the last directory that onDirectory saw, less what reconcile ignores

	values valueSizes // measures the tables, documents and registers in snapshots

	// After a restart, resumeProtection (gc.go) protects the snapshots that were stored but not yet listed.
	resumeMu sync.Mutex // guards resumed; taken before mu
	resumed  bool       // resumeProtection has succeeded

	previous map[message.CompanyID]*company.ChunkCache // each company's last cut, to skip unchanged chunks; used only by run
	uploads  uploadTable                               // the snapshots that clients are loading from files (upload.go)
	plan     plan                                      // the state of scheduled snapshots and backups (schedule.go)
	patrol   patrol                                    // the state of the periodic search for damage (patrol.go)
	repairs  repairState                               // what reconcile remembers about damage (repair.go); used only by run
	logged   *message.Directory                        // the last one whose new snapshots were logged; used only by runSchedule
}

// Config is what the service needs from its node besides [service.Host]. All functions are required.
type Config struct {
	// Thresholds are those of the cluster's settings.
	Thresholds message.Thresholds
	// Reserve is the number of bytes of the disk that the store leaves free for the log.
	Reserve uint64
	// FreeSpace returns the number of free bytes on the disk.
	FreeSpace func() uint64
	// HeapBytes is the node's --memory.
	HeapBytes uint64

	// Open reports whether the node has finished opening its replicas. Until then, entries are being replayed.
	Open func() bool
	// Admitted reports whether the node has seen a directory that records its current start. Any earlier one may be out of date.
	Admitted func() bool
	// Started is when the node started. The schedule measures its intervals from there.
	Started time.Time
	// Now reads the node's wall clock, including injected skew.
	Now func() time.Time
	// FreshDirectory reads the directory linearizably.
	FreshDirectory func(context.Context) (*message.Directory, error)
	// RefreshDirectory fetches the newest directory and waits for it.
	RefreshDirectory func()

	// InitialStates returns the local replicas that need an initial state under directory d.
	InitialStates func(d *message.Directory) InitialStates
	// InitialStateReady tells the node that a missing initial state has arrived, so that it can start the replica.
	InitialStateReady func()
	// InitialStateFetched reports the result of each attempt to fetch an initial state.
	InitialStateFetched func(InitialState, error)
}

// New returns the snapshot service of a node. It opens no files.
func New(host service.Host, cfg Config) *Service {
	return &Service{
		host:          host,
		cfg:           cfg,
		queue:         make(chan pendingCut, maxQueuedCuts),
		wake:          make(chan struct{}, 1),
		results:       map[cutID]*cutResult{},
		recent:        map[string]protection{},
		copies:        map[string]*localCopy{},
		verifications: map[string]*verification{},
		awaited:       map[uint64]time.Time{},
		stored:        map[uint64]storedManifest{},
		previous:      map[message.CompanyID]*company.ChunkCache{},
	}
}

// Service returns the handlers and callbacks that the node must call.
func (s *Service) Service() service.Service {
	return service.Service{
		Name: "snapshots",
		Handlers: map[message.Op]service.Handler{
			message.KEPT:     s.handleKept,
			message.CHECK:    s.handleCheck,
			message.FETCH:    s.handleFetch,
			message.STORE:    s.handleStore,
			message.SCHEDULE: s.handleSchedule,
		},
		Run:      s.run,
		Applied:  s.enqueueCuts,
		Learn:    s.onDirectory,
		Tick:     s.tick,
		Missing:  s.missing,
		Counters: s.counters,
		Gauges:   s.gauges,
		Close:    s.close,
	}
}

// tick starts the periodic work that is due.
func (s *Service) tick() {
	s.runSchedule()
	s.runPatrol()
}

// openStore opens the chunk store on first use, because most clusters never take a snapshot.
func (s *Service) openStore() (*chunkstore.Store, error) {
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	return s.openStoreLocked()
}

// openStoreLocked is openStore for a caller that holds s.storeMu.
func (s *Service) openStoreLocked() (*chunkstore.Store, error) {
	if s.opened != nil {
		return s.opened, nil
	}

	st, err := chunkstore.Open(chunkstore.Config{
		Dir:           s.storePath(),
		ReservedBytes: s.cfg.Reserve,
		Free:          s.cfg.FreeSpace,
		HeapBytes:     s.cfg.HeapBytes,
		Work:          &s.work,
		Context:       s.host.Context(),
		OnDamage:      s.triggerReconcile,
		Log:           s.host.Log(),
		PackSize:      uint64(s.cfg.Thresholds.PackBytes),
		MinReclaim:    uint64(s.cfg.Thresholds.PackBytes),
	})
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", s.host.ID(), err)
	}
	// An earlier run may have set stores aside, and so may the call above.
	if err := s.openRemains(); err != nil {
		return nil, errors.Join(fmt.Errorf("node %s: %w", s.host.ID(), err), st.Close())
	}
	s.opened = st
	return st, nil
}

func (s *Service) storePath() string { return filepath.Join(s.host.Dir(), storeDir) }

// checkedStore is openStore for a caller that is about to rely on stored chunks, whose files may have been changed or deleted.
func (s *Service) checkedStore() (*chunkstore.Store, error) {
	st, err := s.openStore()
	if err != nil {
		return nil, err
	}
	return st, st.CheckFiles()
}

func (s *Service) close() error {
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	var err error
	for _, old := range s.setAside {
		err = errors.Join(err, old.Close())
	}
	if s.opened == nil {
		return err
	}
	return errors.Join(err, s.opened.Close())
}

// run writes the queued cuts and reconciles the store with the directory, until the node stops.
func (s *Service) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()

	// Only the timer starts a reconciliation. A wake-up sets the timer, and further wake-ups are ignored until it has fired.
	wake := s.wake
	for {
		select {
		case <-s.host.Context().Done():
			return
		case <-wake:
			timer.Reset(reconcileDelay) // coalesce a burst of changes
			wake = nil                  // a steady stream of them must not postpone the work
		case <-timer.C:
			wake = s.wake
			if next := s.reconcile(); next > 0 {
				timer.Reset(next)
			}
		case c := <-s.queue:
			kept, err := s.writeCut(c)
			c.End() // releases the captured state
			if err != nil {
				s.host.Log().Warn("writing a company's snapshot failed", "company", c.company, "error", err)
			}
			s.finishCut(c.cutID, kept, err)
			s.triggerReconcile() // schedules the expiry of this cut
		}
	}
}

// untilDone is the timeout of requests whose work grows with the data. Their clients watch the progress instead (SNAPSHOTS6).
const untilDone = time.Duration(math.MaxInt64)

const storeDir = "snapshots" // in the node's directory

// Prefixes of labels. Each is followed by a snapshot's ID.
const (
	snapshotPrefix = "snap "    // holds the snapshot
	pendingPrefix  = "pending " // is empty, and says that this node has not yet seen the snapshot in the directory
)

// keepWithPrefix returns the labels whose names start with prefix. It modifies the slice in place.
func keepWithPrefix(labels []chunkstore.Label, prefix string) []chunkstore.Label {
	return slices.DeleteFunc(labels, func(l chunkstore.Label) bool { return !strings.HasPrefix(l.Name, prefix) })
}

// manifestChunk returns a snapshot's manifest as a chunk. Its body is stored as the value of the snapshot's label.
func manifestChunk(body []byte) image.Piece { return image.Piece{Kind: image.List, Body: body} }

// manifestParts returns the parts of an encoded manifest (companies and registers), and their roots.
func manifestParts(body []byte) ([]message.CompanyID, []image.Name, error) {
	record, images, err := past.Parse(manifestChunk(body))
	if err != nil {
		return nil, nil, err
	}
	parts, roots := past.Parts(record, images)
	return parts, roots, nil
}

// neverUsed reports whether this node has never stored a snapshot, so that there is no store to open.
func (s *Service) neverUsed() bool {
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	return s.opened == nil && !chunkstore.Exists(s.storePath())
}
