package message

import "fmt"

// Orders are the requests that only the launcher can execute, because it controls the nodes' processes.
//
//	DIE REVIVE PAUSE RESUME            control the process of node Value
//	NODEADD NODEREMOVE                 add and remove nodes
//	FAULT HEAL FAULTS CORRUPT          inject, heal and list faults
//	CHRONICLE ANNOUNCE                 read and append to the event log
//	MONKEY                             inject random faults while the cluster is in use
//
// A client sends an order to any node, which forwards it. Client and Seq identify the order: the launcher executes it once,
// however often and by whichever route it arrives, and repeats the reply. Token is the number of the intended cluster, or 0; the
// launcher of another cluster refuses the order. A reply with Value 1 comes from the launcher. Any other reply comes from a node
// that could not forward the order: that attempt had no effect, and another node may succeed.
//
// Without a launcher, a node executes NODEREMOVE and RAISE itself, and FAULT, HEAL and FAULTS if it was started with --drills. It
// refuses the other orders. These replies also have Value 1, because no other node would reply differently.

// WithoutLauncher is the Length of an order whose client has found no launcher. A node that cannot tell whether the cluster
// has one then acts as if it had none.
const WithoutLauncher = 1

// AllProcesses is the Size of a FAULTS that requests the state of all processes, which is the launcher's reply to STATUS. A
// client cannot send STATUS for this, because a node would answer it itself instead of forwarding it.
const AllProcesses = 1

// The bits of the Size of a DIE.
const (
	DieMachine = 1 // also kill the node's mapd, as if its whole machine had failed
	DiePower   = 2 // a power failure: the node loses what it has not synced
)

// The Sizes that select a variant of other orders.
const (
	PauseMachine = 1 // PAUSE: also cut off the node's mapd
	ReviveWipe   = 1 // REVIVE: start with an empty data directory
	RemovePoll   = 1 // NODEREMOVE: the removal has begun, so it is not an error if the node has left meanwhile
)

// AllNodes is the Value of a DIE with DiePower that cuts the power of all running nodes at once. Its Data may be a ReturnRequest,
// which says when they restart. The launcher replies when they have caught up.
const AllNodes = MaxNodes

// FromLauncher is the Value of a final reply to an order, from the launcher or from a node that acts in its place.
const FromLauncher = 1

// The Sizes of a FAULT or HEAL that one node sends to another in a cluster without a launcher.
const (
	FaultForwarded = 1 // a client's request, forwarded to the one node that orders all changes of the faults
	FaultExchange  = 2 // FAULT only: Data has the sender's copy of the active faults, and the reply has the receiver's
)

// FaultRequest is the Data of FAULT and HEAL.
type FaultRequest struct {
	Fault string `json:"fault,omitempty"`  // FAULT: the fault's description. HEAL: the faults to heal; empty for all
	ForMS int64  `json:"for_ms,omitempty"` // FAULT: the fault's duration; 0 for no limit
}

// ReturnRequest is the Data of a delayed REVIVE.
type ReturnRequest struct {
	AfterMS int64 `json:"after_ms,omitempty"` // 0 means immediately
}

// CorruptRequest is the Data of CORRUPT.
type CorruptRequest struct {
	Seed uint64 `json:"seed,omitempty"` // 0 lets the launcher choose one
}

// Damage describes the corruption that CORRUPT injected into a node.
type Damage struct {
	Seed   uint64      `json:"seed"`             // the same seed flips the same bits in identical data
	Flips  []Flip      `json:"flips"`            // in the files of a dead node; empty for a running one
	Memory *MemoryFlip `json:"memory,omitempty"` // in the memory of a running node
}

// MemoryFlip is one flipped bit in the memory of a replica.
type MemoryFlip struct {
	Company CompanyID `json:"company"`
	Leader  bool      `json:"leader"`            // the replica leads the company, and so serves its reads
	What    string    `json:"what"`              // the kind of data, as in "the bytes of an allocation"
	Address Addr      `json:"address,omitempty"` // of that data, if it has one
}

// Describe says in words what was done to a node.
func (f MemoryFlip) Describe(node NodeID) string {
	what := f.What
	if f.Address != 0 {
		what += ", at " + f.Address.String()
	}
	return fmt.Sprintf("flipped a bit in node %s's replica of %s (%s)", node, f.Company.Name(), what)
}

// Flip is one flipped bit in a file.
type Flip struct {
	File   string `json:"file"` // relative to the node's directory
	Offset int64  `json:"offset"`
	Bit    int    `json:"bit"` // 0 is the least significant
}

// Removal is the progress of removing a node from the cluster.
type Removal struct {
	Node NodeID `json:"node"`
	Done bool   `json:"done"`
	Left int    `json:"left"`           // companies that it still owns, including the directory
	Of   int    `json:"of"`             // companies that it owned when the removal began
	Text string `json:"text"`           // the progress as a message for users
	Note string `json:"note,omitempty"` // what the cluster lacks without the node
}

// AddRequest is the Data of NODEADD.
type AddRequest struct {
	Host string `json:"host,omitempty"` // empty for any host with spare capacity
}
