package resources

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// At each tick, a node compares its record in the directory with its real resources, and corrects the record with a RESOURCES
// request (report). Three parts of that need more explanation.
//
// The disk. It is nearly full when its free space is below a reserve (diskReserve). The record then has DiskFull set, which this
// file calls the alarm. Leaders stop the companies with such an owner from growing (Capacity).
//
// The memory. A node's --memory is divided among its companies, normally in equal shares, which determine their capacities. If
// an equal share is too small for a company's data, as after --memory was reduced, a NEEDS request records the companies' usage,
// and the directory divides the memory unequally (mayShrink). When that data is freed, the leader sends NEEDS again
// (updateNeeds).
//
// The machine. The record has the memory limits of the node's machine and cgroups, from which the directory derives how much of
// --memory it may divide. A node cannot refuse a smaller limit. If a company's data then exceeds its share, its leader sends NEEDS,
// so that the other companies give up that much.

const (
	// diskMargin is the free space that a disk needs besides that for the next Raft snapshot. It covers the writes that arrive
	// before the leaders learn of the alarm, and the log entries of deletions afterward.
	diskMargin = 256 << 20
	// marginShare limits diskMargin to a fraction of a small disk: one eighth.
	marginShare = 8

	reportTimeout = 5 * time.Second
	pollInterval  = 20 * time.Millisecond
)

// Config is what the service needs besides its host.
type Config struct {
	Memory    uint64                      // the --memory of this start; 0 keeps the recorded one
	Zone      string                      // likewise its --zone
	Machine   func() *message.Machine     // measures the real memory; nil means that it is unlimited
	DiskSpace func() (free, total uint64) // of the data directory; zeros if they are unknown
	SyncDelay func() time.Duration        // of the injected fault `disk slow`
	AwaitDisk func()                      // a test hook that simulates a slow disk, as in node.Config; may be nil
	Probed    func(took time.Duration)    // receives the duration of each probe of the disk
	Admitted  func() bool                 // the cached directory records this start of the node
	Down      func(message.NodeID) bool   // the failure detector has declared the node dead
	Refresh   func()                      // fetches the directory
	Fail      func(error)                 // stops the node
}

// Service keeps the directory's record of this node's resources up to date, and probes the disk.
type Service struct {
	host service.Host
	cfg  Config

	reporting  wait.SingleTask                 // runs report or updateNeeds in the background, one at a time
	machine    atomic.Pointer[message.Machine] // the last result of Config.Machine
	probeBegan atomic.Pointer[time.Time]       // nil between probes
	lastProbe  atomic.Int64                    // the time.Duration that the last complete probe took

	estimate ring.Usage // the last result of EstimateUsage
	measured time.Time  // when it was measured
}

// New returns the service.
func New(host service.Host, cfg Config) *Service {
	s := &Service{host: host, cfg: cfg}
	s.measureMachine()
	return s
}

// Machine returns the real memory of this node, or nil if it is unlimited.
func (s *Service) Machine() *message.Machine { return s.machine.Load() }

// measureMachine updates the result of Machine. A cgroup's limit can change while the node runs.
func (s *Service) measureMachine() {
	if s.cfg.Machine != nil {
		s.machine.Store(s.cfg.Machine())
	}
}

// Service returns the hooks.
func (s *Service) Service() service.Service {
	return service.Service{Name: "resources", Tick: s.tick, Run: s.probeLoop, Gauges: s.gauges}
}

func (s *Service) gauges() []message.Counter {
	var alarm uint64
	if n := s.host.Directory().Node(s.host.ID()); n != nil && n.DiskFull {
		alarm = 1
	}
	return []message.Counter{{Name: "disk_alarm", Value: alarm}, {Name: "disk_stalled_seconds", Value: uint64(s.DiskStalled().Seconds())}}
}

// AwaitMemory waits until the directory has the --memory of this start, or until ctx ends.
func (s *Service) AwaitMemory(ctx context.Context) {
	for s.cfg.Memory != 0 && s.host.Directory().Memory(s.host.ID()) != s.cfg.Memory && wait.Sleep(ctx, pollInterval) {
		s.tick()
	}
}

// tick compares the directory's record of this node with its --memory, its --zone, its machine and the state of its disk. If the
// record is out of date, it starts a report. A later tick repeats one that fails.
func (s *Service) tick() {
	if !s.cfg.Admitted() {
		return
	}

	d := s.host.Directory()
	recorded := d.Node(s.host.ID())
	want := message.Node{ // the record as it should be
		ID:          recorded.ID,
		Incarnation: recorded.Incarnation,
		Boot:        recorded.Boot,
		Memory:      cmp.Or(s.cfg.Memory, d.Memory(recorded.ID)),
		Zone:        cmp.Or(s.cfg.Zone, recorded.Zone),
		DiskFull:    s.diskFull(recorded.DiskFull),
	}
	if d.Format() >= message.MachinesFormat {
		want.Machine = s.Machine()
	}

	upToDate := want.Memory == d.Memory(want.ID) && want.Zone == recorded.Zone && sameHardware(want, *recorded)
	switch {
	case !upToDate:
		s.reporting.Start(s.host.Go, func() { s.report(d, want) })
	case slices.ContainsFunc(d.Companies, s.needsLess), slices.ContainsFunc(d.Companies, s.needsMore): // the shares are outdated
		s.reporting.Start(s.host.Go, s.updateNeeds)
	}
}

// sameHardware reports whether two records of a node agree on its machine and its disk.
func sameHardware(a, b message.Node) bool {
	return a.DiskFull == b.DiskFull && a.Machine.Equal(b.Machine)
}

// needsMore reports whether this node leads a company that a shortage of real memory has left with more data than its share, and
// than the directory knows of (RESOURCES6).
func (s *Service) needsMore(c message.Company) bool {
	r := s.host.Replica(c.ID)
	if c.ID == 0 || r == nil || !r.Leads() || s.Machine() == nil {
		return false
	}

	// A full company may use a reserve beyond its capacity. That is no reason for a larger share.
	status := r.Status()
	held := min(ring.Occupied(status), status.Capacity)
	if held <= max(c.Capacity, c.Need) {
		return false
	}
	_, short := ring.Limiter(s.host.Directory(), &c)
	return short != nil
}

// needsLess reports whether this node leads a company that no longer needs its share of the memory. c.Need is the usage that
// the last NEEDS recorded for the company. The company qualifies if c.Need is at least half of its capacity, and its present
// usage is less than half of c.Need.
func (s *Service) needsLess(c message.Company) bool {
	r := s.host.Replica(c.ID)
	if c.Need < c.Capacity/2 || c.Need == 0 || r == nil || !r.Leads() {
		return false
	}
	return ring.Occupied(r.Status()) < c.Need/2
}

// updateNeeds records the current usage of all companies, so that the shares become equal again as data is freed.
func (s *Service) updateNeeds() {
	ctx, cancel := wait.Within(s.host.Context(), reportTimeout)
	defer cancel()
	used, ok := s.usage(ctx)
	if !ok {
		return
	}
	if err := s.host.Heap().RPC.Change(ctx, message.NEEDS, used); err == nil {
		s.cfg.Refresh()
	}
}

// DiskLow reports whether the disk has an alarm, or is close to one.
func (s *Service) DiskLow() bool { return s.diskFull(true) } // true selects the larger reserve, which ends an alarm

// diskFull reports whether the disk is nearly full. alarm says that it is recorded as such already. An alarm needs more space to
// end than to begin, so that it does not flap.
func (s *Service) diskFull(alarm bool) bool {
	free, total := s.cfg.DiskSpace()
	return total > 0 && free < s.diskReserve(total, alarm)
}

// diskReserve returns the free space below which a disk of the given size is nearly full.
func (s *Service) diskReserve(total uint64, alarm bool) uint64 {
	margin := min(diskMargin, total/marginShare)
	snapshot := uint64(0)
	if alarm {
		margin += margin / 2
	}
	for _, r := range s.host.Replicas() {
		snapshot = max(snapshot, r.NextSnapshotSize()) // a node writes one at a time
	}
	return margin + snapshot
}

// report records this node's resources in the directory. want is the record as it should be. If want has less memory than is
// recorded, the recorded size stays until mayShrink has confirmed that the data fits.
func (s *Service) report(d *message.Directory, want message.Node) {
	ctx, cancel := wait.Within(s.host.Context(), reportTimeout)
	defer cancel()
	before := d.Node(want.ID)

	if want.Memory < d.Memory(want.ID) && !s.mayShrink(ctx, d, want.Memory) {
		want.Memory = d.Memory(want.ID)
		if sameHardware(want, *before) { // nothing else to report
			return
		}
	}

	if s.host.Heap().RPC.Change(ctx, message.RESOURCES, want) != nil {
		return
	}
	s.host.Log().Info("node resources changed", "memory_bytes", want.Memory, "disk_full", want.DiskFull)
	s.cfg.Refresh()
}

// mayShrink reports whether the data of this node's companies is known to fit into a smaller --memory. It stops the node if the
// data does not fit (RESOURCES1). If it cannot tell now, it returns false, and a later tick tries again.
func (s *Service) mayShrink(ctx context.Context, d *message.Directory, memory uint64) bool {
	id := s.host.ID()
	// Measure the companies whose capacity would shrink. next is the directory as it would be with the smaller memory.
	used := ring.Usage{}
	next := ring.WithMemory(d, id, memory)
	for _, c := range d.Companies {
		if next.Company(c.ID).Capacity >= c.Capacity {
			continue
		}
		r := s.host.Replica(c.ID)
		if r == nil || r.CatchUp(ctx) != nil {
			return false
		}
		used[c.ID] = ring.Occupied(r.Status())
	}

	// ring.Fit returns neither result if the data fits as it is. It returns needs if the data fits once the directory has recorded
	// those and changed the companies' shares. Otherwise why says what does not fit.
	if needs, why := ring.Fit(d, next, used); needs == nil && why == "" {
		return true
	}

	// Ask again with the usage of all companies, because new shares also affect the companies of other nodes.
	all, ok := s.usage(ctx)
	if !ok {
		return false
	}
	maps.Copy(all, used)
	needs, why := ring.Fit(d, next, all)
	if needs != nil {
		return s.host.Heap().RPC.Change(ctx, message.NEEDS, needs) == nil
	}
	if why != "" {
		s.cfg.Fail(message.Errorf(message.InvalidArgument, "cannot reduce the --memory of node %s to %s: %s; start it with --memory %s, and delete data or add nodes first",
			id, message.FormatSize(memory), why, message.FormatSize(d.Memory(id))))
	}
	return why == ""
}

// fullOwner returns a live owner of a company whose disk is nearly full. A dead one does not count, because it cannot end its alarm.
// The directory (company 0) never has such an owner.
func (s *Service) fullOwner(id message.CompanyID) (message.NodeID, bool) {
	d := s.host.Directory()
	if c := d.Company(id); c != nil && id != 0 {
		for _, o := range c.Owners {
			if d.Node(o.Node).DiskFull && !s.cfg.Down(o.Node) {
				return o.Node, true
			}
		}
	}
	return message.NoNode, false
}

// Capacity returns the capacity that a company's leader should set (RESOURCES2). A company never lowers its capacity below its
// data, so one page means "no more than now".
func (s *Service) Capacity(c *message.Company) uint64 {
	if _, full := s.fullOwner(c.ID); full {
		return min(c.Capacity, message.PageSize)
	}
	return c.Capacity
}

// ExplainRefusal names the full disk or machine in a company's OutOfMemory reply, if there is one.
func (s *Service) ExplainRefusal(a *message.Message) {
	if node, full := s.fullOwner(a.Company); full {
		a.Final = node // Final names the node
		a.Text = message.DiskFullText(node)
		return
	}

	d := s.host.Directory()
	c := d.Company(a.Company)
	if c == nil || !lacksCapacity(a) {
		return
	}
	if node, short := ring.Limiter(d, c); short != nil {
		a.Final = node
		a.Text = fmt.Sprintf("company %s has too little space left, because %s; nothing was changed; %s",
			c.ID, short.Text(node), message.MachineFullAdvice)
	}
}

// lacksCapacity reports whether an OutOfMemory reply is about the company's capacity. The same code also stands for other limits,
// such as the number of names or mappings, which more memory would not raise.
func lacksCapacity(a *message.Message) bool {
	beginnings := []string{"cannot allocate ", "cannot add ", "cannot find space ", "the document's company is out of space"}
	return slices.ContainsFunc(beginnings, func(text string) bool { return strings.HasPrefix(a.Text, text) })
}
