package control

import "dmalloc/message"

// Node describes one node. Heap.Nodes fills it from the node's own report or, if the node does not answer, from the launcher
// and the directory.
type Node struct {
	ID      message.NodeID      `json:"id"`
	State   string              `json:"state"` // alive, paused, dead, starting, or unknown
	Pid     int                 `json:"pid"`   // 0 if it is not known
	Address string              `json:"address"`
	HTTP    string              `json:"http"`
	Host    string              `json:"host"`
	Zone    string              `json:"zone,omitempty"`
	Memory  uint64              `json:"memory"` // resident bytes
	Cache   uint64              `json:"cache"`  // bytes of pages that it caches under leases
	Leads   []message.CompanyID `json:"leads"`
	Owns    []message.CompanyID `json:"owns"`
	Boot    uint64              `json:"boot"`              // how many times it has been started
	Leaving bool                `json:"leaving,omitempty"` // it is being drained, and will then leave the cluster
	// Work describes long work in progress, such as loading a Raft snapshot. It is empty if there is none.
	Work string `json:"work,omitempty"`
	// Refusal says why a dead node has refused to run from its files, and what to do. Reviving it from the same files fails again.
	Refusal string `json:"refusal,omitempty"`
	// Detector is the state that most nodes' failure detectors report for it: alive, suspect, dead or unknown. It is empty if no
	// node answers. DetectorMS is how long they have reported it.
	Detector   string `json:"detector"`
	DetectorMS int64  `json:"detector_ms"`
	// MemoryUse has the node's memory breakdown and limit, or is nil if the node does not report them.
	MemoryUse *message.MemoryUse `json:"memory_use,omitempty"`
	// ChangedByOthers is set if a program other than the launcher has asked the node to change data since it last started.
	ChangedByOthers bool `json:"-"`
}
