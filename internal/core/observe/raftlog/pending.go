package raftlog

import "dmalloc/message"

// Message is a Raft message that the fault `raft hold` has queued at its sender. Kind is a trace.Kind, whose documentation says
// which of the numbers apply.
type Message struct {
	ID       uint64         `json:"id"` // 0 until it is first listed
	From     message.NodeID `json:"from"`
	To       message.NodeID `json:"to"`
	Kind     string         `json:"kind"`
	Term     uint64         `json:"term"`
	Index    uint64         `json:"index"`
	Count    uint64         `json:"count"`
	Commit   uint64         `json:"commit"`
	LogTerm  uint64         `json:"log_term"`
	Rejected bool           `json:"rejected"`
	Text     string         `json:"text"`
}

// Progress is what a leader knows about another replica's log.
type Progress struct {
	Node    message.NodeID `json:"node"`
	Next    uint64         `json:"next"`  // the index of the next entry to send
	Match   uint64         `json:"match"` // the logs are known to be equal up to this index
	Learner bool           `json:"learner,omitempty"`
}
