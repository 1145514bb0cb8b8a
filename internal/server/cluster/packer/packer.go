package packer

import (
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/cgroup"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// In a packed cluster, a set of companies shares the same hosts, and clients fill them one after another. The service does three
// independent things for that:
//
//   - It adds hints to the replies to allocations (Answered). The hooks applied and learn collect them beforehand.
//   - It tells the leaders their companies' weights, which they record in each entry (Weight).
//   - It watches the load (tick, load). If one leader is the bottleneck, it widens the cluster: it has the directory put one more
//     company of each set to use, so that allocations spread over more leaders.

const (
	measureEvery = time.Second
	widenTimeout = 3 * time.Second // less than packing.Sustained measurements, so that requests do not pile up
)

// Service is the packer of one node.
type Service struct {
	host    service.Host
	readCPU func() cgroup.CPU // may be nil

	companies [message.MaxCompany + 1]tally
	widened   atomic.Pointer[message.Directory] // the first directory that showed the latest widening, or nil; set by learn

	// Only tick uses these.
	measured time.Time  // when the last measurement was taken
	cpu      cgroup.CPU // the processors' times at that measurement; zero if no company was busy
}

// cachedWeight is the result of packing.Weight for one directory.
type cachedWeight struct {
	directory *message.Directory
	weight    int
}

// tally is what the service keeps for one company.
type tally struct {
	free     atomic.Uint64                // the largest allocation that fitted after this node's last proposal; read by Answered
	requests atomic.Uint64                // served since the last measurement
	weight   atomic.Pointer[cachedWeight] // nil until Weight is called

	// Only tick uses these.
	applying time.Duration // the total time that the replica had spent applying entries at the last measurement
	limited  int           // consecutive measurements in which this leader limited throughput
}

// New returns the service. Without readCPU, load never puts another company to use.
func New(host service.Host, readCPU func() cgroup.CPU) *Service {
	return &Service{host: host, readCPU: readCPU}
}

// Service returns the hooks.
func (s *Service) Service() service.Service {
	return service.Service{Name: "packer", Applied: s.applied, Learn: s.learn, Tick: s.tick}
}

// Weight returns packing.Weight for the node's directory. It is cheap enough to be called for each entry.
func (s *Service) Weight(id message.CompanyID) int {
	d := s.host.Directory()
	cache := &s.companies[id].weight
	known := cache.Load()
	if known == nil || known.directory != d {
		known = &cachedWeight{directory: d, weight: packing.Weight(d, id)}
		cache.Store(known)
	}
	return known.weight
}

// applied runs after each entry, and notes the company's free space for Answered. If Answered read the state itself, each reply
// would have to wait while the next entry is applied.
func (s *Service) applied(id message.CompanyID, a *company.Applied) {
	if a.NoWaiter || id == 0 { // with NoWaiter, this node has no reply to send, and so needs no hint
		return
	}
	r := s.host.Replica(id)
	d := s.host.Directory()
	if r == nil || !d.Settings.Packed {
		return
	}
	_ = service.View(r, func(c *company.Company) { // a withdrawn replica sends no replies, and so needs no hint
		largest := c.Status().LargestFree
		s.companies[id].free.Store(max(1, largest)) // a client takes 0 to mean that there is no hint
	})
}

// learn remembers the directory in which more companies were last put to use. Directory.Widened counts those steps.
func (s *Service) learn(d *message.Directory) {
	if known := s.widened.Load(); d.Widened > 0 && (known == nil || known.Widened < d.Widened) {
		s.widened.Store(d)
	}
}

// Answered is called with each request m and its reply a. It counts a request that a company has served, and adds the hints for
// packing to the reply to an allocation.
func (s *Service) Answered(m, a *message.Message) {
	if a.Status != message.Done || a.Company == 0 || int(a.Company) >= len(s.companies) {
		return
	}
	c := &s.companies[a.Company]
	c.requests.Add(1)
	if evicted.Allocates(m) {
		a.Length = c.free.Load() // the largest allocation that still fits
		if d := s.widened.Load(); d != nil {
			a.Epoch = d.Epoch // shows a client with an older directory that more companies are in use
		}
	}
}

// tick measures the companies that this node leads. Once one leader has limited the throughput in packing.Sustained consecutive
// measurements, it asks the directory to put more companies to use.
func (s *Service) tick() {
	d := s.host.Directory()
	elapsed := time.Since(s.measured)
	if !d.Settings.Packed || s.readCPU == nil || elapsed < measureEvery {
		return
	}

	before := s.cpu
	s.measured = time.Now()
	s.cpu = cgroup.CPU{} // load reads the times again if a company is busy
	widen := false
	for _, r := range s.host.Replicas() {
		c := &s.companies[r.ID]
		if s.load(d, r, before, elapsed).Limited() {
			c.limited++
		} else {
			c.limited = 0
		}
		if c.limited >= packing.Sustained {
			c.limited = 0
			widen = true
		}
	}

	if widen {
		s.host.Go(func() { s.widen(d) })
	}
}

// load returns a company's load since the last measurement, or zero if more companies could not relieve this node of it. before
// has the processors' times at that measurement.
func (s *Service) load(d *message.Directory, r *owner.Replica, before cgroup.CPU, elapsed time.Duration) packing.Load {
	c := &s.companies[r.ID]
	applying := r.Applying()
	l := packing.Load{
		Requests: float64(c.requests.Swap(0)) / elapsed.Seconds(),
		Applying: (applying - c.applying).Seconds() / elapsed.Seconds(),
	}
	c.applying = applying
	if !l.Busy() || !r.Leads() || !packing.HasSpare(d, r.ID) { // HasSpare: an unused company is on the same hosts
		return packing.Load{}
	}

	// Read the processors' times once in each tick. Cores is 0 in a reading that was not taken, and a load needs two readings.
	if s.cpu.Cores == 0 {
		s.cpu = s.readCPU()
	}
	if before.Cores == 0 {
		return packing.Load{}
	}

	// Complete the load. Own, Idle and Allowed count cores: those that this process has used, that were idle, and that it may use.
	// Apart says that no other owner of the company is on this node's host.
	l.Own, l.Idle = s.cpu.Since(before, elapsed)
	l.Allowed = min(s.cpu.Limit(), float64(runtime.GOMAXPROCS(0)))
	self := d.Node(s.host.ID())
	sharesHost := func(o message.Owner) bool { return o.Node != self.ID && d.Node(o.Node).Host == self.Host }
	l.Apart = self != nil && !slices.ContainsFunc(d.Company(r.ID).Owners, sharesHost)
	return l
}

// widen commits WIDEN, which puts one more company of each set to use. If that fails and the load lasts, a later tick
// tries again.
func (s *Service) widen(d *message.Directory) {
	ctx, cancel := wait.Within(s.host.Context(), widenTimeout)
	defer cancel()
	m := message.New(message.WIDEN)
	m.Value = uint64(d.Widened) + 1 // the next value, so that concurrent requests widen only once
	if a, err := s.host.Heap().RPC.Forward(ctx, 0, m); err == nil && a.Status == message.Done {
		s.host.Log().Info("one leader limits throughput; using more companies", "companies_per_owner_set", m.Value+1)
	}
}
