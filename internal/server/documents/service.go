package documents

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/integrity"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/documents/mirror"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Service serves live documents, change feeds and mirrors on one node.
type Service struct {
	host    service.Host
	cfg     Config
	feeds   *feedTable     // the change feeds of the replicas' logs (feed.go)
	mirrors *mirrorManager // runs the mirrors of namespaces that have an external pager

	namespaces  atomic.Pointer[namespaceSet] // cached by liveNamespaces
	wake        chan struct{}                // capacity 1; see kick
	memoryLimit int64                        // the limit on cachedBytes
	cachedBytes atomic.Int64                 // the size of all caches; cache.unlock updates it
	stopping    atomic.Bool                  // set by BeginShutdown; it pauses all caches
	used        atomic.Bool                  // a cache has been created since the node started; see idle
	// suspensions counts the calls of SuspendCache by company. It is not in the cache, which may be created during a suspension.
	suspensions [message.MaxCompany + 1]atomic.Int32

	mu       sync.Mutex                   // guards what follows
	caches   map[message.CompanyID]*cache // created on first use, by cacheFor
	inFlight map[changeGroup]int          // counts the changes on their way to the log that touch no live namespace (live.go)
	demand   map[message.CompanyID]uint64 // bytes that proposals in flight may allocate, which a cache must leave free (space.go)
	stopped  map[message.NodeID]uint64    // the last Config.Session in which each node announced its shutdown (shutdown.go)
}

// Lessor is a request's next step on its way to the log. It recalls the leases that conflict with the request, and then
// proposes it or serves the read.
type Lessor interface {
	Do(r *owner.Replica, m *message.Message, reply service.Reply)
}

// Config is what the service needs from its node besides [service.Host].
type Config struct {
	Lessor Lessor
	// AddTable is the next step of a TABLEADD on its way to the directory.
	AddTable service.Handler
	// Stalls timestamps queued requests, so that [service.Host.RejectLate] can refuse them after a stall.
	Stalls *stall.Watch
	// Current reports whether a local replica may act for its company, which may have been restored without it.
	Current func(*owner.Replica) bool
	// Session identifies this start of the node: its incarnation in the upper half, and its boot count in the lower.
	Session uint64
	// Down reports whether the failure detector does not consider a node alive.
	Down func(message.NodeID) bool
	// Pagers are the hosts that namespaces with the pager remote may call.
	Pagers []message.PagerHost
	// Dial connects to them. nil means TCP.
	Dial mirror.Dialer
	// Thresholds are those of the cluster's settings.
	Thresholds message.Thresholds
}

// New returns the document service of a node.
func New(host service.Host, cfg Config) *Service {
	feeds := newFeedTable(feedLimits{bytes: cfg.Thresholds.FeedBytes, valueBytes: cfg.Thresholds.FeedValueBytes})
	feeds.onDamage = func() {
		host.Log().Error(integrity.DamagedCopy, "copy", "a change feed", "action", "told its watchers to read again")
	}
	return &Service{
		host:        host,
		cfg:         cfg,
		feeds:       feeds,
		mirrors:     &mirrorManager{host: host, cfg: cfg, feeds: feeds, tasks: map[mirrorKey]*mirrorTask{}},
		memoryLimit: cmp.Or(int64(cfg.Thresholds.LiveBytes), maxCachedBytes),
		wake:        make(chan struct{}, 1),
		caches:      map[message.CompanyID]*cache{},
		inFlight:    map[changeGroup]int{},
		demand:      map[message.CompanyID]uint64{},
		stopped:     map[message.NodeID]uint64{},
	}
}

// Service returns the handlers and callbacks that the node must call. The node also passes reads of keys to ServeRead, and
// changes to Change and Batch.
func (s *Service) Service() service.Service {
	return service.Service{
		Name: "documents",
		Handlers: map[message.Op]service.Handler{
			message.FEED:     s.handleFeed,
			message.SEEK:     s.handleSeek,
			message.SNAP:     s.handleSnap,
			message.TABLEADD: s.handleTableAdd,
		},
		Run:      s.run,
		Applied:  s.feeds.applied, // called for each applied log entry
		Restored: s.feeds.reset,   // called when a replica's state has been replaced
		Tick: func() {
			s.feeds.closeIdle()
			s.dropStaleCaches()
			s.mirrors.reconcile()
		},
	}
}

// ResetFeed ends a company's change feed. The node calls it before it replaces the company's local replica.
func (s *Service) ResetFeed(id message.CompanyID) { s.feeds.reset(id) }

// kick wakes run, which recomputes its next deadline.
func (s *Service) kick() {
	wait.Signal(s.wake)
}

// run starts the write-backs that are due and retries queued requests, until the node stops.
func (s *Service) run() {
	timer := time.NewTimer(writeBackInterval)
	defer timer.Stop()
	for {
		select {
		case <-s.host.Context().Done():
			for _, c := range s.allCaches() {
				c.stop()
			}
			return
		case <-s.wake:
		case <-timer.C:
		}

		next := time.Minute
		for _, c := range s.allCaches() {
			next = min(next, c.tick())
		}
		timer.Reset(max(next, time.Millisecond))
	}
}

func (s *Service) allCaches() (all []*cache) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.caches {
		all = append(all, c)
	}
	return all
}
