package picture

import (
	"slices"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// State is a cluster at one moment. Its JSON is the output of `dmalloc top --once -o json` and GET /v1/picture.
type State struct {
	AtMS     int64              `json:"at_ms"`
	Cluster  string             `json:"cluster"` // the cluster's id
	Verdict  string             `json:"verdict"` // one line, as `status` says it
	State    health.State       `json:"state"`
	Revive   [][]message.NodeID `json:"revive"` // the smallest sets of nodes whose return restores what is unavailable
	Warnings []string           `json:"warnings"`
	// Partial says whose view this is, if unreachable nodes may still be serving companies. Show it before the verdict.
	Partial string `json:"partial,omitempty"`
	Learn   bool   `json:"learn,omitempty"` // the cluster was created with --learn
	TLS     bool   `json:"tls,omitempty"`   // the nodes use certificates, so they serve HTTPS
	// Control reports whether there is a launcher, which can kill, partition and revive nodes.
	Control   bool      `json:"control"`
	Ops       uint64    `json:"ops"`    // user operations per second, on all nodes
	P99US     uint64    `json:"p99_us"` // their 99th percentile latency; 0 if there were none
	Nodes     []Node    `json:"nodes"`  // by id
	Companies []Company `json:"companies"`
	// Mesh says that every node has a direct link to every other; then Links has only those that are cut, slow or lossy.
	Mesh   bool           `json:"mesh"`
	Links  []Link         `json:"links"`
	Faults []health.Fault `json:"faults"` // the active injected faults
	Events []Event        `json:"events"` // the most recent, oldest first
	// Repairs are the cases of damage that are open or recent, oldest first.
	Repairs []health.Repair `json:"repairs,omitempty"`
}

// Node is the state of a node.
type Node struct {
	ID          message.NodeID      `json:"id"`
	State       string              `json:"state"`              // alive, silent (its process runs, and does not answer), paused, dead, starting, unknown
	SinceMS     int64               `json:"since_ms,omitempty"` // when it entered this state, if known
	Detector    string              `json:"detector,omitempty"` // the state that most other nodes' failure detectors report
	CatchingUp  bool                `json:"catching_up,omitempty"`
	Leaving     bool                `json:"leaving,omitempty"` // it is being removed from the cluster
	Host        string              `json:"host,omitempty"`
	Zone        string              `json:"zone,omitempty"`
	Address     string              `json:"address,omitempty"`
	HTTP        string              `json:"http,omitempty"`
	Master      bool                `json:"master,omitempty"` // it was chosen to lead all companies that it owns
	Leads       []message.CompanyID `json:"leads"`
	Owns        []message.CompanyID `json:"owns"`
	Memory      uint64              `json:"memory,omitempty"` // resident bytes
	MemoryLimit uint64              `json:"memory_limit,omitempty"`
	DiskFree    uint64              `json:"disk_free,omitempty"`
	Ops         uint64              `json:"ops"`
	P99US       uint64              `json:"p99_us"`
	// KillCosts describes the companies that would lose their majority without this node; empty if none would.
	KillCosts string `json:"kill_costs,omitempty"`
}

// Company is a shard of the heap; company 0 is the directory.
type Company struct {
	ID          message.CompanyID `json:"id"`
	Base        message.Addr      `json:"base,omitempty"` // start of its address window; the directory has none
	State       health.State      `json:"state"`
	Why         string            `json:"why,omitempty"`      // what is wrong with it
	Owners      []Owner           `json:"owners"`             // by node
	Learners    []message.NodeID  `json:"learners,omitempty"` // the owners that do not vote yet, whatever their marks
	Leader      *message.NodeID   `json:"leader,omitempty"`
	Term        uint64            `json:"term"`
	Applied     uint64            `json:"applied"` // the last applied log entry; it grows whenever the company changes
	Used        uint64            `json:"used"`
	Capacity    uint64            `json:"capacity"`
	Allocations uint64            `json:"allocations"`
	Ops         uint64            `json:"ops"`               // changes per second
	Votes       *Votes            `json:"votes,omitempty"`   // while an election is under way
	LostMS      int64             `json:"lost_ms,omitempty"` // when it lost its leader
	Space       *Space            `json:"space,omitempty"`   // the usage of its address window, once it has been requested
	// Unknown is set if no owner has reported. Term, Applied, Used, Allocations and Ops then mean nothing.
	Unknown bool `json:"unknown,omitempty"`
}

// Owner is a replica of a company, or a node that is to become one.
type Owner struct {
	Node message.NodeID `json:"node"`
	Mark Mark           `json:"mark"`
}

// Mark is the symbol in the cell for a company and a node.
type Mark string

// The marks, in order of precedence.
const (
	Disputed Mark = "disputed" // differs from other owners, and no majority agrees
	Damaged  Mark = "damaged"  // does not serve until it is repaired
	Away     Mark = "away"     // does not answer, or does not serve
	Asks     Mark = "asks"     // is a candidate or a pre-candidate
	Grants   Mark = "grants"   // has granted it a vote or a pre-vote
	Leads    Mark = "leads"
	Cut      Mark = "cut"    // serves, and does not reach the leader or, without one, a majority
	Joins    Mark = "joins"  // is a learner that is catching up
	Leaves   Mark = "leaves" // is being removed
	Behind   Mark = "behind" // votes, and is catching up
	Owns     Mark = "owns"
)

// Serves reports whether an owner with this mark answers requests.
func (m Mark) Serves() bool { return m != Away && m != Damaged && m != Disputed }

// Votes is an election that has no winner yet.
type Votes struct {
	Term  uint64           `json:"term"`
	Asks  message.NodeID   `json:"asks"`  // the candidate
	Yes   []message.NodeID `json:"yes"`   // the other owners that have granted their vote
	No    []message.NodeID `json:"no"`    // those that have refused it
	Needs int              `json:"needs"` // votes needed, including the candidate's
	// PreVote is set while Asks is a pre-candidate: it only asks whether it could win Term, and nobody has voted.
	PreVote bool `json:"pre_vote,omitempty"`
}

// Space is the usage of a company's address window, in cells of equal size from its base.
type Space = message.Layout

// Link is a link between two nodes, with A < B.
type Link struct {
	A      message.NodeID `json:"a"`
	B      message.NodeID `json:"b"`
	Cut    bool           `json:"cut,omitempty"`     // in at least one direction
	SlowUS int64          `json:"slow_us,omitempty"` // added delay in the slower direction
	Loss   float64        `json:"loss,omitempty"`    // share of messages that are dropped
}

// Event is a line of the timeline.
type Event struct {
	ID   uint64 `json:"id"` // increases with time, with gaps; the same on every node; below 2^53
	AtMS int64  `json:"at_ms"`
	Kind string `json:"kind"` // node, leader, fault, verdict, drill, member, repair
	Text string `json:"text"`
}

// IsVoter reports whether an owner of the company counts toward its majority.
func (c *Company) IsVoter(o Owner) bool {
	return o.Mark != Joins && !slices.Contains(c.Learners, o.Node)
}
