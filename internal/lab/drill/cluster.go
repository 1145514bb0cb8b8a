package drill

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// Faults injects the faults of a script.
type Faults interface {
	// Do runs one line as the shell would, and returns once the fault is injected or ended. It does not wait for --for, which ends
	// the fault in the background. A revive returns when the node has caught up. It fails with AlreadyAlive if the node is running,
	// and with Corrupt if the node rejects its files.
	Do(ctx context.Context, line string) error
}

// View reports the state of the companies. client.Heap implements it.
type View interface {
	Companies(ctx context.Context) ([]client.Company, error)
}

// Dial creates a client that contacts the given node first, or any node for NoNode. Clients must not share the state that
// deduplicates retries. The drill calls close once.
type Dial func(ctx context.Context, node message.NodeID) (heap Heap, close func(), err error)

// Cluster is the system under test.
type Cluster struct {
	Faults Faults
	View   View
	Dial   Dial
	// Verify compares the replicas of every company, after healing and when the clients have stopped. It returns message.Broken if
	// they differ, and retries transient errors until ctx ends. If nil, replicas are not compared.
	Verify func(ctx context.Context) error
	// Losses asks a node how much cached write data it has lost. It is nil if lease holders do not cache writes.
	Losses func(ctx context.Context, n message.NodeID) (LossReport, error)
	// Repairs asks a node for its latest cases of damage. If nil, they are not checked.
	Repairs func(ctx context.Context, n message.NodeID) (RepairReport, error)
	// Snapshots is the snapshot service. If nil, the drill takes no snapshots.
	Snapshots SnapshotStore
	// Programs starts processes that map shared memory. It is nil if the cluster does not support that.
	Programs *Programs
	// Evidence holds the evidence against lying replicas of signed registers. It is nil if registers are not signed.
	Evidence EvidenceStore
	// HTTP says how to reach the nodes' HTTP API. If nil, the drill does not use the API, and does not check progress.
	HTTP *HTTPAccess
	// Command starts the user's program, just before the first fault. It is nil if there is no such program.
	Command func(ctx context.Context) (UserProcess, error)
	// Announce reports the drill's phases, but not its faults, to observers of the cluster. It may be nil, and must not block for
	// long.
	Announce func(text string)
}

// Config configures a drill. Nodes, IDs, Next, Replicas, Liars, Companies, ReplaceAfter and WriteBack describe the cluster.
type Config struct {
	Seed      uint64
	Length    time.Duration // how long faults are injected; 0 means 30 s, or the script's duration
	Kinds     []Kind        // nil means DefaultKinds, or Majority if the cluster tolerates no failure
	Pace      time.Duration // the mean time between fault starts; 0 means Plan's default
	Script    []Step        // if not nil, it is played instead of a generated plan
	Nodes     int
	IDs       []message.NodeID // node IDs in ascending order; nil means 0 to Nodes-1
	Next      message.NodeID   // the ID of the next node to join; 0 means the highest ID plus 1
	Replicas  int
	Liars     int // how many replicas of a signed register may lie or be out; 0 if registers are not signed
	Companies int // not counting the directory
	// ReplaceAfter is how long a node may be dead before its replicas are reassigned; 0 means never.
	ReplaceAfter time.Duration
	// WriteBack reports whether the holder of an exclusive lease may cache writes.
	WriteBack bool
	Leases    Leasing // whether the clients take leases
	AcksAll   bool    // a change waits for all owners, not only a majority
	Relayed   bool    // some nodes reach each other only through others, so one failure may disconnect a majority
	FullHeap  bool    // keep the heap full or nearly full during the faults
	// Active lists the faults that were injected before the drill and have not ended, as commands.
	Active []string

	Clients int           // 0 means 4
	Mapped  int           // programs that map shared memory, each paired with an additional client
	Rate    int           // maximum calls per second and client; 0 means 200
	Timeout time.Duration // per call; 0 means 4 s

	// HealTimeout is the time limit for the cluster to become healthy; 0 means 60 s.
	HealTimeout time.Duration
	// RecoveryTimeout is the time limit after healing for every company, the registers and malloc to work; 0 means 10 s.
	RecoveryTimeout time.Duration
	// CheckTimeout is the time limit for the checker, after which the drill fails; 0 means 60 s or Length/4, whichever is longer.
	CheckTimeout time.Duration
	// MaxCalls is how many calls, of about 250 bytes each, can be recorded before the drill fails; 0 means enough for Rate, from
	// 1 to 8 million.
	MaxCalls int
	// Registers is the first register to use; 0 derives it from the seed. Registers that hold a value are skipped.
	Registers uint64
}

// WithDefaults fills in the defaults and validates the configuration.
func (c Config) WithDefaults() (Config, error) {
	c.Clients = cmp.Or(c.Clients, 4)
	c.Rate = cmp.Or(c.Rate, 200)
	c.Timeout = cmp.Or(c.Timeout, 4*time.Second)
	c.HealTimeout = cmp.Or(c.HealTimeout, time.Minute)
	c.RecoveryTimeout = cmp.Or(c.RecoveryTimeout, 10*time.Second)

	// Each seed has its own range of 2^20 registers, among the addresses that begin with 0xd.
	seedOffset := (c.Seed << 20) & 0x0fff_ffff_fff0_0000
	c.Registers = cmp.Or(c.Registers, 0xd000_0000_0000_0000|seedOffset)

	if c.Script != nil {
		c.Length = cmp.Or(c.Length, scriptDuration(c.Script))
	}
	c.Length = cmp.Or(c.Length, 30*time.Second)
	c.CheckTimeout = cmp.Or(c.CheckTimeout, max(time.Minute, c.Length/4))
	// Make space for twice the calls that the clients can make within Length.
	enoughCalls := 2 * c.Length.Seconds() * float64(c.Rate) * float64(c.Clients+c.Mapped)
	c.MaxCalls = cmp.Or(c.MaxCalls, int(min(maxDefaultCalls, max(minDefaultCalls, enoughCalls))))

	if c.Kinds == nil {
		c.Kinds = DefaultKinds()
		if c.plan().Minority() < 1 { // no node may be out, so most of the default kinds are impossible
			c.Kinds = []Kind{Majority}
		}
	}
	if c.IDs == nil {
		c.IDs = firstNodes(c.Nodes)
	}
	if n := len(c.IDs); n > 0 {
		c.Next = cmp.Or(c.Next, c.IDs[n-1]+1)
	}

	negativeTimeout := c.Timeout < 0 || c.HealTimeout < 0 || c.RecoveryTimeout < 0 || c.CheckTimeout < 0
	switch {
	case c.Nodes < 1 || c.Companies < 0 || len(c.IDs) != c.Nodes:
		return c, message.Errorf(message.InvalidArgument, "a drill requires a running cluster, but found %d nodes", c.Nodes)
	case c.Clients < 1 || c.Clients > 256:
		return c, message.Errorf(message.InvalidArgument, "invalid number of clients %d: expected 1 to 256", c.Clients)
	case c.Rate < 1 || negativeTimeout || c.MaxCalls < 1 || c.Length < 0:
		return c, message.Errorf(message.InvalidArgument, "the durations, rates and limits of a drill must be positive")
	}
	return c, nil
}

// Bounds on the default of Config.MaxCalls.
const (
	minDefaultCalls = 1_000_000
	maxDefaultCalls = 8_000_000
)

// plan returns the parameters for generating this drill's script.
func (c Config) plan() Plan {
	return Plan{
		Seed:         c.Seed,
		Length:       c.Length,
		Nodes:        c.Nodes,
		Replicas:     c.Replicas,
		Liars:        c.Liars,
		Companies:    c.Companies,
		Kinds:        c.Kinds,
		Pace:         c.Pace,
		ReplaceAfter: c.ReplaceAfter,
	}
}

// timetable returns the timetable for a plan that starts now. It tells the player when each step is due (pace.go).
func (c Config) timetable(now time.Duration) *timetable {
	rows, _ := c.plan().specs() // Steps has already validated the plan
	return &timetable{begin: now, margin: c.plan().pace(rows).margin, began: map[int]stepTime{}}
}

// countFaults counts the faults of a script by kind. A kill that lasts longer than replaceAfter counts as Replace.
func countFaults(steps []Step, replaceAfter time.Duration) map[string]int {
	all := map[string]int{}
	for i, s := range steps {
		k := s.Command.Kind()
		if k == Kill && replaceAfter > 0 && deadFor(steps[i:]) > replaceAfter {
			k = Replace
		}
		if k != "" {
			all[string(k)]++
		}
	}
	return all
}

// changesOwners reports whether the owners of companies may change while the steps are played. They may if the cluster replaces
// dead nodes quickly, or if a step adds or removes a node.
func (c Config) changesOwners(steps []Step) bool {
	changesMembership := func(s Step) bool { return s.Command.changesMembership() }
	return c.plan().replaces() || slices.ContainsFunc(steps, changesMembership)
}

// steps returns the script to play: a generated plan, or Config.Script. The latter must name only nodes that exist.
func (c Config) steps() ([]Step, error) {
	if c.Script == nil {
		return c.plan().Steps()
	}
	return c.Script, checkNodesExist(c.Script, newState(c.IDs, c.Next))
}

// nodes lists every node that a command names.
func (c Command) nodes() []NodeRef { return append(slices.Concat(c.Groups...), c.Nodes...) }

// unhealthyReason describes why the cluster is unhealthy, or returns "" if it is healthy.
func unhealthyReason(companies []client.Company) string {
	if len(companies) == 0 {
		return "no companies found"
	}
	for _, c := range companies {
		switch {
		case c.Leader == nil:
			return "company " + c.ID.String() + " has no leader"
		case c.Alive < len(c.Owners):
			return "an owner of company " + c.ID.String() + " is unreachable"
		case c.Missing > 0:
			return "company " + c.ID.String() + " has too few owners"
		case len(c.Moves) > 0:
			return "the owners of company " + c.ID.String() + " are changing"
		}
	}
	return ""
}
