package matrix

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/lab/workload"
	"dmalloc/internal/server/company/spill"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

const (
	usualRate = 20  // requests a second of each workload, if all of them run
	highRate  = 100 // a few workloads can afford more load
)

// world is what stays the same during a run.
type world struct {
	nodes    int
	options  []testcluster.Option
	sites         // the hosts and zones of the nodes
	spill    bool // the nodes run with --spill
	supports int  // the newest format that the first nodes support; 0 means the latest

	bandwidth int             // bytes a second of each connection; 0 means no limit
	distances []time.Duration // the hosts take these in turn, and the latency between two hosts grows by the sum of theirs
	jitter    time.Duration   // the longest random delay of an occasional write
	syncTime  time.Duration   // the longest that the sync of a Raft log takes

	// clientLinks has the speeds, in Mbit/s, of the slow links behind which some of the workloads' Go clients are. It may be empty.
	clientLinks []int

	stalledDisks *sync.Map // by node, a channel that is closed when its disk works again
	slowDisks    *sync.Map // by node, the time.Duration that its syncs may take in addition

	madeFor   Operation // the cluster was drawn so that it can perform this one
	workloads []string  // nil means all
	rate      int       // requests a second of each workload
	archive   int       // bytes that are stored before the workloads start
	fill      uint64    // the percentage of the heap that is in use when dead nodes are replaced
}

func (w world) String() string {
	return fmt.Sprintf(
		"sites %+v, spill %t, supports %d, bandwidth %d, distances %v, jitter %v, client links %v, sync time %v, "+
			"archive of %d bytes, fill %d%%, rate %d, workloads %q",
		w.sites, w.spill, w.supports, w.bandwidth, w.distances, w.jitter, w.clientLinks, w.syncTime,
		w.archive, w.fill, w.rate, w.workloads)
}

// fixedWorld returns the world of an operation's fixed cells, which has default settings and a fast network.
func fixedWorld(dice *rand.Rand, op Operation, seed uint64) world {
	w := world{
		nodes:   max(op.nodes, oneOf(dice, 3, 3, 5)),
		sites:   sites{hosts: 1, together: 1},
		rate:    usualRate,
		archive: 1 << 10,
	}
	w.options = []testcluster.Option{testcluster.Companies(3)}
	if op.previous {
		w.supports = message.PreviousFormat
		w.options = append(w.options, testcluster.Format(message.PreviousFormat))
	}
	w.options = append(w.options, op.options...)
	if op.packed { // the nodes share a host, so companies with different owners are packed too
		w.options = append(w.options, testcluster.Packed)
	}
	if op.small {
		w.nodes = 3
	}
	if op.zoned {
		w.nodes = 6
		w.sites = sites{hosts: 6, zones: 3, together: 1}
		w.options = append(w.options, testcluster.Companies(6))
	}
	// With the heap this full, only some of a lost zone's replicas fit on the other nodes.
	w.fill = 64
	if op.resizes && seed/2%2 == 1 { // the second bit, because the lowest one chooses the rounds with faults
		w.options = append(w.options, testcluster.Learn)
	}
	return w
}

// drawWorld chooses each feature independently (swarm testing). A feature that is off cannot hide what another one does.
func drawWorld(dice *rand.Rand) world {
	w := world{
		sites:     sites{hosts: oneOf(dice, 1, 2, 3, 7)},
		spill:     dice.IntN(5) == 0,
		bandwidth: oneOf(dice, 0, 0, 100<<20, 12<<20),
		rate:      usualRate,
		archive:   oneOf(dice, 1<<10, 1<<10, 1<<10, 100<<10, 100<<10, 3<<20),
	}
	s := w.drawCluster(dice)
	w.jitter = oneOf[time.Duration](dice, 0, 10, 40) * time.Millisecond
	w.syncTime = oneOf[time.Duration](dice, 0, 1, 4, 4, 12) * time.Millisecond
	if farthest := oneOf(dice, 0, time.Millisecond, 5*time.Millisecond); farthest > 0 {
		for range 8 {
			w.distances = append(w.distances, time.Duration(dice.IntN(5))*farthest/4)
		}
	}

	// Use only some of the workloads. With all of them, a run would cost several times as much.
	names := workload.Names()
	heavier := oneOf(dice, 1, 1, 2) // 2 runs half as many workloads at twice the rate
	w.workloads = shuffled(dice, names)[:len(names)/3/heavier]
	w.rate = usualRate * 2 / 3 * heavier
	need := func(name string, needed bool) { // replaces one of the chosen workloads, so that their number stays the same
		if needed && !slices.Contains(w.workloads, name) {
			w.workloads = append(w.workloads[1:], name)
		}
	}
	need("registers", true)                                  // no other workload uses their protocol
	need(oneOf(dice, "leases", "leased model"), s.WriteBack) // write-back takes effect only under a lease
	w.zones = oneOf(dice, 0, 0, 2, 3, 3)
	w.together = oneOf(dice, 1, 1, 2)
	w.fill = oneOf[uint64](dice, 0, 40, 55, 65, 75, 85, 95)
	w.clientLinks = oneOf(dice, allLinks, broadLinks, nil, nil, nil, nil)
	return w
}

// drawCluster first chooses an operation that not every cluster can perform, and then a cluster that can. In the opposite order,
// those with many requirements would hardly ever run.
func (w *world) drawCluster(dice *rand.Rand) message.Settings {
	suitsAnyCluster := func(op Operation) bool { return op.nodes == 0 && op.fits == nil }
	demanding := slices.DeleteFunc(Operations(), suitsAnyCluster)
	w.madeFor = oneOf(dice, demanding...)
	for w.madeFor.family == fixedOnly { // it suits no sequence
		w.madeFor = oneOf(dice, demanding...)
	}

	for {
		w.nodes = oneOf(dice, 1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 5, 7)
		w.options = []testcluster.Option{drawSettings(dice.Uint64()), DrawThresholds(dice)}
		s := message.Settings{Nodes: w.nodes, Memory: 64 << 20}
		// Apply the drawn settings, to see what cluster they give. A run costs about as much as it has replicas, so accept a
		// large cluster only rarely. ring.Plan returns the cluster's first directory.
		w.options[0](&s)
		affordable := s.Nodes+s.Replicas*s.Companies <= 14 || dice.IntN(6) == 0
		first := ring.Plan(s, nil)

		// Only a cluster that was not created in the latest format can have nodes of the previous release.
		w.supports = 0
		if s.Version < message.LatestFormat && (w.madeFor.previous || dice.IntN(2) == 0) {
			w.supports = message.PreviousFormat
		}
		first.Raised = cmp.Or(w.supports, message.LatestFormat) // as it will be when the operations begin
		if affordable && w.madeFor.suits(first, w.nodes) {
			return s
		}
	}
}

// drawSettings chooses what users choose with options. The choices depend only on the seed and the number of nodes.
func drawSettings(seed uint64) testcluster.Option {
	return func(s *message.Settings) {
		dice := rand.New(rand.NewPCG(seed, 0))
		formats := append(slices.Repeat([]int{message.LatestFormat}, 14), message.PreviousFormat, message.PreviousFormat, 8, 7, 6, 5)
		s.Version = oneOf(dice, formats...) // the format in which the cluster is created
		s.Replicas = min(s.Nodes, oneOf(dice, 1, 2, 3, 3, 3, 3, 3, 3, 5))
		s.RegisterReplicas = min(s.Nodes, oneOf(dice, 3, 3, 5))
		s.Companies = oneOf(dice, 1, 2, 2, 3, 3, 3, 4, 6)
		s.Packed = dice.IntN(4) == 0
		s.WriteBack = dice.IntN(3) == 0
		s.Runs = oneOf(dice, 0, 0, 4, 64)
		s.Cache = oneOf[uint64](dice, 0, 16<<10)
		s.ReplaceAfter = oneOf(dice, -1, -1, 2000)
		s.Executors = oneOf(dice, 1, 2)

		if dice.IntN(6) == 0 {
			s.Acks = "all"
		}
		if dice.IntN(12) == 0 {
			testcluster.Learn(s)
		}
		if dice.IntN(3) == 0 && s.Nodes >= 4 {
			signed(s)
		}
	}
}

// signed is the option for signed registers, which need four replicas.
func signed(s *message.Settings) {
	s.Signed = true
	s.RegisterReplicas = 4
}

// start starts a new cluster. More options override those of the world.
func (w world) start(t testing.TB, network *memnet.Network, more ...testcluster.Option) *testcluster.Cluster {
	var spillDir string
	if w.spill {
		spillDir = t.TempDir()
		if spill.InMemory(spillDir) {
			t.Log("running without --spill, because TMPDIR is not on a disk")
			spillDir = ""
		}
	}

	configure := func(cfg *node.Config) {
		for id := range cfg.Hosts {
			cfg.Hosts[id] = w.initial(id).Host
		}
		site := cmp.Or(w.moved[cfg.ID], w.initial(int(cfg.ID))) // its first host and zone, unless an operation has moved it
		cfg.Host = site.Host
		cfg.Zone = site.Zone
		cfg.Spill = spillDir
		cfg.MaxSpill = 1 << 30
		handler := slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})
		cfg.Log = slog.New(handler).With("node", cfg.ID)
		cfg.AwaitDisk = func() { w.awaitDisk(cfg.ID) }
	}
	return testcluster.Start(t, testcluster.Config{
		Nodes:    w.nodes,
		HTTP:     true,
		Supports: w.supports,
		Options:  slices.Concat(w.options, more, []testcluster.Option{w.found}), // found sets the zones of the first nodes
		Network:  network,
		Node:     configure,
	})
}

// awaitDisk simulates the time that a sync takes on a node.
func (w world) awaitDisk(id message.NodeID) {
	time.Sleep(rand.N(w.syncTime + 1).Truncate(100 * time.Microsecond))
	if longest, ok := w.slowDisks.Load(id); ok {
		third := longest.(time.Duration) / 3
		time.Sleep(third + rand.N(2*third))
	}
	if resumed, ok := w.stalledDisks.Load(id); ok {
		<-resumed.(chan struct{})
	}
}

// oneOf draws one of its arguments. Repeating an argument makes it more likely.
func oneOf[T any](dice *rand.Rand, all ...T) T { return all[dice.IntN(len(all))] }
