package control

import "dmalloc/message"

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
