package health

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// State is the availability of a cluster or of a part of it.
type State string

const (
	Healthy     State = "healthy"
	Degraded    State = "degraded"    // it works, but tolerates fewer failures than configured
	Unavailable State = "unavailable" // it cannot be used now
)

// worse returns the less available of two states.
func worse(a, b State) State {
	if a == Unavailable || b == Healthy {
		return a
	}
	return b
}

// Opening is in the text with which a node refuses STATUS while it starts. Clients of other versions depend on these words.
const Opening = "is still opening its files"

// View is the input of Evaluate.
type View struct {
	Directory *message.Directory
	Statuses  map[message.NodeID]message.NodeStatus // the replies of the nodes that responded
	Processes map[message.NodeID]string             // alive, dead, paused or starting; without a launcher, only starting is known
	Refusals  map[message.NodeID]string             // from the launcher: why a dead node has refused to run from its files
	Clocks    map[message.NodeID]Clock              // of the nodes that responded
	Faults    []Fault                               // the injected faults, from the launcher
	Liars     []Liar                                // of signed registers
	Memory    *Memory                               // caches results between calls; may be nil
}

// Fault is a fault that the launcher has injected.
type Fault struct {
	ID     uint64 `json:"id"`                // 0 for kill and pause, which end with revive and resume
	Kind   string `json:"kind"`              // partition, one-way, slow, drop, disk full, disk slow, clock, lie, kill, pause
	Fault  string `json:"fault"`             // the command, such as "slow 0 1 50ms"
	LeftMS int64  `json:"left_ms,omitempty"` // time until it expires; 0 if it lasts until it is healed
}

// Liar is a replica of signed registers whose answers contradict its signatures.
type Liar struct {
	Node     message.NodeID  `json:"node"`
	What     string          `json:"what"`     // a description of its misbehavior
	Evidence json.RawMessage `json:"evidence"` // a file for dmalloc verify
}

// Clock is an estimate of how far a node's clock is ahead of the caller's.
type Clock struct {
	AheadMS    int64 `json:"ahead_ms"`
	WithinMS   int64 `json:"within_ms"` // the error bound: half of the round trip
	Unmeasured bool  `json:"-"`         // the node's version does not report its time
}

// Report is the result of Evaluate.
type Report struct {
	Verdict   string             `json:"verdict"` // one line
	State     State              `json:"state"`
	Revive    [][]message.NodeID `json:"revive"` // the smallest sets of nodes whose return restores what is unavailable
	Exact     bool               `json:"exact"`  // Revive has all sets of the minimum size
	Cluster   Cluster            `json:"cluster"`
	Nodes     []Node             `json:"nodes"`
	Companies []Company          `json:"companies"` // the directory, company 0, first
	Registers Registers          `json:"registers"`
	Warnings  []string           `json:"warnings"`
	Faults    []Fault            `json:"faults"` // the active injected faults
	// Partial is set if companies that look unavailable may be serving on nodes that did not answer. It says whose view this is.
	// Show it before the verdict.
	Partial string `json:"partial,omitempty"`
	// Partition says which responding nodes cannot reach each other. JSON has it among the warnings.
	Partition []string `json:"-"`
	// Certificates are those that need attention. Warnings mentions them, too.
	Certificates []Expiry `json:"certificates,omitempty"`
	// Backup is nil if no snapshots are scheduled. Warnings mentions its failures, too.
	Backup *Backup `json:"backup,omitempty"`
	// Repairs are the cases of damage that are open or recent, oldest first. Warnings mentions each node's latest, too.
	Repairs []Repair `json:"repairs,omitempty"`

	headline  string   // see Headline
	echoes    []string // see OtherWarnings
	shortages []shortage
	drained   []message.NodeID    // leaving nodes that have no replica left
	unplaced  []message.CompanyID // see ring.Unplaced
	stranded  []message.NodeID    // leaving nodes that own one of those
}

// Headline is the verdict for a view that lists the unreachable nodes and the injected faults itself. It omits those.
func (r Report) Headline() string { return NameDirectory(cmp.Or(r.headline, r.Verdict)) }

// OtherWarnings returns the warnings for such a view: those that repeat neither an injected fault nor the state of a node.
func (r Report) OtherWarnings() []string {
	return slices.DeleteFunc(slices.Clone(r.Warnings), func(w string) bool { return slices.Contains(r.echoes, w) })
}

// Cluster summarizes the cluster's configuration.
type Cluster struct {
	ID               string   `json:"id"`
	Nodes            int      `json:"nodes"`
	Answering        int      `json:"answering"`
	Versions         []string `json:"versions"` // of the nodes that respond
	Epoch            uint64   `json:"epoch"`    // of the directory
	Replicas         int      `json:"replicas"`
	RegisterReplicas int      `json:"register_replicas"`
	Signed           bool     `json:"signed_registers,omitempty"`
	ReplaceAfterMS   int64    `json:"replace_after_ms"` // how long a node may be dead before it is replaced; -1 means forever
	Cache            uint64   `json:"cache"`            // size of a node's cache of leased pages, in bytes
	WriteBack        bool     `json:"write_back"`       // holders of exclusive leases may buffer writes
	Runs             int      `json:"runs,omitempty"`   // how many small blocks a node reserves at once
	Acks             string   `json:"acks"`
	// Memory is the smallest --memory of a node. MaxMemory is the largest, or 0 if all are equal.
	Memory    uint64 `json:"memory"`
	MaxMemory uint64 `json:"max_memory,omitempty"`
	// Tolerates is how many more nodes may fail, whichever they are, before some data cannot be read or written.
	Tolerates int `json:"tolerates"`
	// CannotLose lists the zones and hosts on which some data depends. It is empty for a cluster on one machine.
	CannotLose []Domain `json:"cannot_lose,omitempty"`
	// Master leads all companies that it owns whenever it is up. It is nil if none was chosen.
	Master *message.NodeID `json:"master,omitempty"`
	// Snapshots is the number of heap snapshots, and SnapshotMS is when the newest was taken.
	Snapshots  int   `json:"snapshots,omitempty"`
	SnapshotMS int64 `json:"snapshot_ms,omitempty"`

	registersGrow bool // more replicas have been requested than registers have
}

// Node is the health of a node.
type Node struct {
	ID         message.NodeID `json:"id"`
	State      string         `json:"state"` // alive, paused, dead, starting, silent (its process runs, and does not answer), unknown
	Answers    bool           `json:"answers"`
	Detector   string         `json:"detector"` // the state that most failure detectors report; empty if no other node reports one
	CatchingUp bool           `json:"catching_up"`
	DiskFree   uint64         `json:"disk_free"` // bytes; 0 where it is not known
	// Memory is the resident size and MemoryLimit its limit, in bytes; 0 if unknown.
	Memory      uint64 `json:"memory"`
	MemoryLimit uint64 `json:"memory_limit"`
	Version     string `json:"version"`
	Clock       *Clock `json:"clock,omitempty"`
	// DetectedBy lists the other nodes whose failure detectors report Detector.
	DetectedBy []message.NodeID `json:"-"`
	// KillCosts says which companies would lose their majority without this node; empty if none would.
	KillCosts string `json:"kill_costs,omitempty"`
	// Refusal says why a dead node has refused to run from its files, and what to do.
	Refusal string `json:"refusal,omitempty"`
}

// Company is the health of a company.
type Company struct {
	ID         message.CompanyID  `json:"id"`
	State      State              `json:"state"`
	Owners     []message.NodeID   `json:"owners"`
	Missing    []message.NodeID   `json:"missing"`     // owners that do not answer
	Broken     []message.NodeID   `json:"broken"`      // owners that answer and do not serve
	CatchingUp []message.NodeID   `json:"catching_up"` // owners that serve and are behind, and new owners that answer
	CutOff     []message.NodeID   `json:"cut_off"`     // owners that serve and do not reach the leader or, without one, a majority
	Leader     *message.NodeID    `json:"leader"`
	Revive     [][]message.NodeID `json:"revive"` // the smallest sets that restore this company
	Why        string             `json:"why"`
	// Repairing lists the owners whose replicas are damaged or disputed. Those that vote are also in Broken.
	Repairing []message.NodeID `json:"repairing,omitempty"`
	// Disputed is set if the owners differ, and no majority of them agrees.
	Disputed bool `json:"disputed,omitempty"`
}

// Registers is the health of the registers, counted in shards.
type Registers struct {
	State       State              `json:"state"`
	Epoch       uint64             `json:"epoch"`
	Moving      bool               `json:"moving"` // a reconfiguration is in progress
	Shards      int                `json:"shards"`
	Degraded    int                `json:"degraded"`
	Unavailable int                `json:"unavailable"`
	Down        []message.NodeID   `json:"down"`   // members that do not answer, or answer after their disk was lost
	Revive      [][]message.NodeID `json:"revive"` // the smallest sets for the registers alone
	Liars       []Liar             `json:"liars,omitempty"`
	// NoneSeen says that no responding node stores a register. Every write reaches a quorum, so none has been written, except
	// possibly in the unavailable shards.
	NoneSeen bool `json:"-"`

	spare int // the fewest available replicas that any shard has beyond its quorum
}

// Unused reports whether it is certain that no register has been written. Texts about health then leave the registers out.
func (r Registers) Unused() bool { return r.NoneSeen && r.Unavailable == 0 }

// list formats IDs as "0,1,2".
func list[T fmt.Stringer](xs []T) string {
	words := make([]string, len(xs))
	for i, x := range xs {
		words[i] = x.String()
	}
	return strings.Join(words, ",")
}

// maxNamedSets limits the sets that the verdict lists. The JSON has the others.
const maxNamedSets = 4

// alternatives formats sets as advice, such as "revive 0 or 2" or "revive 0 and 1, or 0 and 2". The verb depends on the node's
// state.
func alternatives(sets [][]message.NodeID, states map[message.NodeID]string) string {
	shown := sets[:min(len(sets), maxNamedSets)]

	// If all nodes need the same verb, it appears only once.
	verbs := map[string]bool{}
	for _, set := range shown {
		for _, n := range set {
			verbs[verbFor(states[n])] = true
		}
	}
	only := ""
	if len(verbs) == 1 {
		for v := range verbs { // the only one
			only = v
		}
	}

	words := make([]string, len(shown))
	for i, set := range shown {
		parts := make([]string, len(set))
		for j, n := range set {
			parts[j] = n.String()
			if only == "" {
				parts[j] = verbFor(states[n]) + " " + parts[j]
			}
		}
		words[i] = strings.Join(parts, " and ")
	}

	sep := " or "
	if len(shown) > 0 && len(shown[0]) > 1 {
		sep = ", or "
	}
	text := strings.Join(words, sep)
	if only != "" {
		text = only + " " + text
	}
	if more := len(sets) - len(shown); more > 0 {
		text += ", or others"
	}
	return text
}

// verbFor returns what the user must do to bring back a node in the given state.
func verbFor(state string) string {
	switch state {
	case "paused":
		return "resume"
	case "starting":
		return "wait for"
	case silent: // its process is running but unreachable
		return "reconnect"
	case unknown: // no launcher can say whether its process is running
		return "restart or reconnect node"
	}
	return "revive"
}
