package drill

import (
	"context"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/httpdrill"
	"dmalloc/message"
)

// Faults does what a line of the script says.
type Faults interface {
	// Do runs one line as the shell would and returns when the fault is there, or ended: it does not wait for
	// --for, which ends the fault in the background. Revive returns when the node has caught up. A node that lives
	// already is revived with AlreadyAlive, and one whose files are refused with Corrupt.
	Do(ctx context.Context, line string) error
}

// View tells how the cluster is. client.Heap has it.
type View interface {
	Companies(ctx context.Context) ([]client.Company, error)
}

// Dial makes a heap of its own for a client, which talks to one node first, or to any if that is NoNode. No
// two heaps share what makes a retry harmless. Close is called once.
type Dial func(ctx context.Context, node message.NodeID) (heap Heap, close func(), err error)

// Cluster is what a drill breaks.
type Cluster struct {
	Faults Faults
	View   View
	Dial   Dial
	// Verify compares what the owners of every company hold when all is healed and nobody works. It returns
	// message.Broken where they differ, and retries what may yet come until ctx ends. nil: nothing is compared.
	Verify func(ctx context.Context) error
	// Holding asks a node what it has lost of what it absorbed. nil where no holder absorbs anything.
	Holding func(ctx context.Context, n message.NodeID) (Holding, error)
	// Album has the snapshots. nil where the cluster has none: then the drill takes none.
	Album Album
	// Bank has a client do transactions. nil where the cluster has none: then the drill does none.
	Bank func(Heap) Bank
	// Desk has a client edit documents and watch them. nil where the cluster has none: then nobody does.
	Desk func(Heap) Desk
	// Programs maps shared memory. nil where the cluster has none.
	Programs *Programs
	// Court knows who has lied in signed registers. nil where they are not signed.
	Court Court
	// HTTP says how to reach the nodes' HTTP API. nil: the drill does not use it, and does not check progress.
	HTTP *httpdrill.Access
	// Command starts the user's program, just before the first fault. nil: there is none.
	Command func(ctx context.Context) (UserProcess, error)
	// Announce tells those who watch the cluster what the drill does, besides its faults. It must not wait for long. nil: nobody
	// is told.
	Announce func(text string)
}

// Config says how a drill goes. Nodes, IDs, Next, Replicas, Liars, Companies, ReplaceAfter and WriteBack describe the cluster.
type Config struct {
	Seed      uint64
	Length    time.Duration // how long faults come; 0 means 30 s, or what the script takes
	Kinds     []Kind        // nil means DefaultKinds, or Majority where one owner is all there is
	Pace      time.Duration // the mean time between the beginnings of faults; 0 means what Plan says
	Script    []Step        // played instead of a plan, where it is not nil
	Nodes     int
	IDs       []message.NodeID // of the nodes, by number; nil means from 0 on
	Next      message.NodeID   // the number of the next node that joins; 0 means one more than the last
	Replicas  int
	Liars     int // see Plan
	Companies int // besides the directory
	// ReplaceAfter is for how long a node may be dead before others take its place; 0 means that nobody does.
	ReplaceAfter time.Duration
	// WriteBack says that the holder of an exclusive lease may keep writes to itself.
	WriteBack bool
	Leases    Leasing
	Format    int  // of the cluster's data
	AcksAll   bool // a change waits for all owners, not only a majority
	Relayed   bool // some nodes reach each other only through others, so one failure may disconnect a majority
	FullHeap  bool // keep the heap full or nearly full during the faults; it needs Cluster.HTTP
	// Active lists the faults that were injected before the drill and have not ended, as commands.
	Active []string

	Clients   int           // 0 means 4
	Mapped    int           // programs on shared memory, each with one more client beside it
	Rate      int           // calls a second of each client, at most; 0 means 200
	Timeout   time.Duration // of a call; 0 means 4 s
	Heal      time.Duration // how long the cluster may take to be whole again; 0 means 60 s
	Stuck     time.Duration // within which every company, the registers and malloc must work after the heal; 0 means 10 s
	Judge     time.Duration // how long the checker may take; 0 means 60 s, or a quarter of a longer Length. What it has not judged then fails the drill
	MaxCalls  int           // that are recorded, about 250 bytes each; beyond them the drill fails. 0 means what clients can make at their rate, 1,000,000 to 8,000,000
	Registers uint64        // the first register to use; those that hold something are passed over. 0 means one by the seed
}

// WithDefaults fills in and judges a configuration.
func (c Config) WithDefaults() (Config, error) {
	c.Clients, c.Rate = or(c.Clients, 4), or(c.Rate, 200)
	c.Timeout, c.Heal, c.Stuck = or(c.Timeout, 4*time.Second), or(c.Heal, time.Minute), or(c.Stuck, 10*time.Second)
	c.Registers = or(c.Registers, 0xd000_0000_0000_0000|c.Seed<<20&0x0fff_ffff_fff0_0000)
	if c.Script != nil {
		c.Length = or(c.Length, scriptDuration(c.Script))
	}
	c.Length = or(c.Length, 30*time.Second)
	c.Judge = or(c.Judge, max(time.Minute, c.Length/4))
	c.MaxCalls = or(c.MaxCalls, int(min(maxDefaultCalls, max(minDefaultCalls, 2*c.Length.Seconds()*float64(c.Rate)*float64(c.Clients+c.Mapped)))))
	if c.Kinds == nil {
		c.Kinds = DefaultKinds()
		if c.plan().Minority() < 1 {
			c.Kinds = []Kind{Majority}
		}
	}
	if c.IDs == nil {
		c.IDs = firstNodes(c.Nodes)
	}
	if n := len(c.IDs); n > 0 {
		c.Next = or(c.Next, c.IDs[n-1]+1)
	}
	switch {
	case c.Nodes < 1 || c.Companies < 0 || len(c.IDs) != c.Nodes:
		return c, message.Errorf(message.InvalidArgument, "a drill requires a running cluster, but found %d nodes", c.Nodes)
	case c.Clients < 1 || c.Clients > 256:
		return c, message.Errorf(message.InvalidArgument, "invalid number of clients %d: expected 1 to 256", c.Clients)
	case c.Rate < 1 || c.Timeout < 0 || c.Heal < 0 || c.Stuck < 0 || c.Judge < 0 || c.MaxCalls < 1 || c.Length < 0:
		return c, message.Errorf(message.InvalidArgument, "the durations, rates and limits of a drill must be positive")
	}
	return c, nil
}

// Of calls that are recorded, unless another number is asked for.
const (
	minDefaultCalls = 1_000_000
	maxDefaultCalls = 8_000_000
)

func or[T comparable](v, otherwise T) T {
	var zero T
	if v == zero {
		return otherwise
	}
	return v
}

func (c Config) plan() Plan {
	return Plan{Seed: c.Seed, Length: c.Length, Nodes: c.Nodes, Replicas: c.Replicas, Liars: c.Liars, Companies: c.Companies, Kinds: c.Kinds, Pace: c.Pace, ReplaceAfter: c.ReplaceAfter}
}

// timetable is that of the plan, which begins now.
func (c Config) timetable(now time.Duration) *timetable {
	rows, _ := c.plan().specs() // the plan was made
	return &timetable{begin: now, margin: c.plan().pace(rows).margin, began: map[int]stepTime{}}
}

// planned counts the faults of a script, by kind.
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

// moves says whether owners of companies may change while the run plays its steps.
func (c Config) changesOwners(steps []Step) bool {
	return c.plan().replaces() || slices.ContainsFunc(steps, func(s Step) bool { return s.Command.changesMembership() })
}

// steps is the script that the run plays.
func (c Config) steps() ([]Step, error) {
	if c.Script == nil {
		return c.plan().Steps()
	}
	return c.Script, checkNodesExist(c.Script, newState(c.IDs, c.Next))
}

// nodes lists every node that a command names.
func (c Command) nodes() []Who {
	all := append([]Who(nil), c.Who...)
	for _, g := range c.Groups {
		all = append(all, g...)
	}
	return all
}

// whole says why the cluster is not whole, "" if it is.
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
