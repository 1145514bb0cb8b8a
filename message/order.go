package message

// Orders are the requests that only the launcher can do: it has the processes of the nodes.
//
//	DIE REVIVE PAUSE RESUME            the process of node Value
//	NODEADD NODEREMOVE                 nodes that come and go
//	FAULT HEAL FAULTS CORRUPT          what is broken on purpose
//	CHRONICLE ANNOUNCE                 what has happened, and what a drill says
//	MONKEY                             faults at irregular moments, while people work
//
// A client tells an order to any node, and the node passes it on. Client and Seq name the order: the launcher does each
// name once, however often and by whatever way it arrives, and repeats its answer. Token is the number of the cluster that
// is meant, or 0; a launcher of another cluster refuses. An answer with Value 1 is the launcher's own. Any other answer
// comes from a node that could not pass the order on: nothing was done on this way, and another node may succeed.
//
// Without a launcher, a node executes NODEREMOVE and RAISE itself, and FAULT, HEAL and FAULTS if it was started with
// --drills. It refuses the other orders. These answers also have Value 1, because no other node would answer differently.

// WithoutLauncher is the Length of an order whose client has found no launcher. A node that cannot tell whether the cluster
// has one then acts as if it had none.
const WithoutLauncher = 1

// AllProcesses is the Size of a FAULTS that asks what became of all processes, as the launcher answers STATUS. Nodes do not
// pass STATUS on, for they have an answer of their own.
const AllProcesses = 1

// The bits of the Size of a DIE.
const (
	DieMachine = 1 // the node's mapd ends, too
	DiePower   = 2 // a power failure: the node loses what it has not synced
)

// AllNodes is the Value of a DIE with DiePower that takes all running nodes at once. Its Data may be a ReturnRequest, which says
// when they start again. The answer comes when they have caught up.
const AllNodes = MaxNodes

// FromLauncher is the Value of a final answer to an order: the launcher's own, or that of a node which acts in its place.
const FromLauncher = 1

// The Sizes of a FAULT or HEAL that one node sends to another in a cluster without a launcher.
const (
	FaultForwarded = 1 // a client's request, for the node that serializes the changes
	FaultExchange  = 2 // of FAULT: Data has the sender's copy of the active faults, and the answer has the receiver's
)

// FaultRequest is the Data of FAULT and HEAL.
type FaultRequest struct {
	Fault string `json:"fault,omitempty"`  // FAULT: the words of the fault. HEAL: what to heal; empty: all
	ForMS int64  `json:"for_ms,omitempty"` // FAULT: when it ends by itself; 0: never
}

// ReturnRequest is the Data of a REVIVE that is to come later.
type ReturnRequest struct {
	AfterMS int64 `json:"after_ms,omitempty"` // 0: now
}

// CorruptRequest is the Data of CORRUPT.
type CorruptRequest struct {
	Seed uint64 `json:"seed,omitempty"` // 0: the launcher draws one
}

// Damage is what was done to the kept files of a node.
type Damage struct {
	Seed  uint64 `json:"seed"` // the same seed does the same to the same files
	Flips []Flip `json:"flips"`
}

// Flip is one bit that was turned over.
type Flip struct {
	File   string `json:"file"` // below the node's directory
	Offset int64  `json:"offset"`
	Bit    int    `json:"bit"` // 0 is the lowest
}

// Removal says how far a node has left the cluster.
type Removal struct {
	Node NodeID `json:"node"`
	Done bool   `json:"done"`
	Left int    `json:"left"`           // companies that it still owns, the directory included
	Of   int    `json:"of"`             // companies that it owned when it was told to leave
	Text string `json:"text"`           // the same in words
	Note string `json:"note,omitempty"` // what the cluster lacks without the node
}

// AddRequest is the Data of a NODEADD
type AddRequest struct {
	Host string `json:"host,omitempty"` // empty: a host that has room
}
