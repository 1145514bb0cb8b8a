package client

import (
	"dmalloc/client/internal/rpc"
	"dmalloc/client/registers"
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

// The results of register operations. Package registers documents them.
type (
	Register      = registers.Register
	RegisterEntry = registers.Entry
	RegisterPlace = registers.Placement
)

// Event is what SetTrace shows: one message of a call, or a remark.
type Event = rpc.Event
