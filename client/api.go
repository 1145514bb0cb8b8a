package client

import (
	"time"

	"dmalloc/message"
)

// Node is a row of Heap.Nodes: what a node says of itself and, if it does not answer, what the launcher and the directory
// know of it.
type Node struct {
	ID      message.NodeID      `json:"id"`
	State   string              `json:"state"` // alive, paused, dead, starting, or unknown
	Pid     int                 `json:"pid"`   // 0 if it is not known
	Address string              `json:"address"`
	HTTP    string              `json:"http"`
	Host    string              `json:"host"`
	Memory  uint64              `json:"memory"` // resident bytes
	Cache   uint64              `json:"cache"`  // bytes of pages that it keeps under leases
	Leads   []message.CompanyID `json:"leads"`
	Owns    []message.CompanyID `json:"owns"`
	Boot    uint64              `json:"boot"`              // how often it was started
	Leaving bool                `json:"leaving,omitempty"` // its data moves to other nodes; then it leaves the cluster
	// Detector is what the failure detectors of most nodes say of it: alive, suspect, dead or unknown. It is empty if no
	// node answers. DetectorMS is for how many milliseconds they have said so.
	Detector   string `json:"detector"`
	DetectorMS int64  `json:"detector_ms"`
	// MemoryUse says what takes its memory, and the limit; nil if the node does not say.
	MemoryUse *message.MemoryUse `json:"memory_use,omitempty"`
}

// Company is a row of Heap.Companies: what the directory knows of a company, and what its owners say.
type Company struct {
	ID          message.CompanyID `json:"id"`
	Base        message.Addr      `json:"base"`
	Limit       message.Addr      `json:"limit"`
	Owners      []message.NodeID  `json:"owners"`
	Leader      *message.NodeID   `json:"leader"` // nil while it has none
	Term        uint64            `json:"term"`
	Used        uint64            `json:"used"`
	Capacity    uint64            `json:"capacity"`
	Room        uint64            `json:"room"` // the largest allocation that fits into it
	Allocations uint64            `json:"allocations"`
	Alive       int               `json:"alive"` // owners that answer
	// Missing is how many more owners ought to answer. Moves are the changes of its owners that are under way.
	Missing int      `json:"missing,omitempty"`
	Moves   []Moving `json:"moves,omitempty"`
}

// Moving is a replica that joins a company or leaves it.
type Moving struct {
	Node    message.NodeID `json:"node"`
	Replica uint64         `json:"replica"`
	Instead uint64         `json:"instead,omitempty"` // the replica that it replaces
	Leaving bool           `json:"leaving,omitempty"` // it leaves, or has failed to join
	Applied uint64         `json:"applied"`           // while it joins: the index of the last log entry that it has,
	Of      uint64         `json:"of"`                // and of the last one that the company has
}

// Written says how a write was done.
type Written struct {
	Index uint64 // the log index of the write, or of the last of its pieces; 0 if nothing of it is in the log
	// WriteBack says that some of the bytes are only on the node that holds the lease. They are lost if that node dies
	// before it has written them back. Sync and Release make it do so.
	WriteBack bool
}

// Register is a register as a quorum of its replicas has it or, from RegisterAt, as one node has it.
type Register struct {
	Address uint64
	Value   []byte
	Tag     message.Tag // orders the writes of a register; the greatest is the newest
	Rounds  int         // how many rounds of messages the read took: 1 if the replicas agreed, otherwise 2
}

// RegisterEntry is a row of ListRegisters: a register that one node stores.
type RegisterEntry struct {
	Address uint64      `json:"addr"`
	Size    uint64      `json:"size"`
	Tag     message.Tag `json:"tag"`
}

// RegisterPlace says which nodes keep a register.
type RegisterPlace struct {
	Address uint64           `json:"addr"`
	Shard   int              `json:"shard"`
	Epoch   uint64           `json:"epoch"`
	Nodes   []message.NodeID `json:"nodes"`
	Next    []message.NodeID `json:"next,omitempty"` // the nodes that it is moving to
	Signed  bool             `json:"signed,omitempty"`
	Liars   []Liar           `json:"liars,omitempty"` // those of the nodes against which there is evidence
}

// Event is what SetTrace shows: one message of a call, or a remark.
type Event struct {
	After   time.Duration // since the call began
	Message *message.Message
	Note    string // if Message is nil, such as "node 2: no sign of life"
}
