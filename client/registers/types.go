package registers

import (
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// Register is the value of a register, as read from a quorum of its replicas or, by RegisterAt, from one node.
type Register struct {
	Address uint64
	Value   []byte
	Tag     message.Tag // orders the writes of a register; the greatest is the newest
	Rounds  int         // message rounds that the read took: 1 if the replicas agreed, otherwise 2
}

// Entry describes a register that one node stores. ListRegisters returns it.
type Entry struct {
	Address uint64      `json:"addr"`
	Size    uint64      `json:"size"`
	Tag     message.Tag `json:"tag"`
}

// Placement says which nodes replicate a register.
type Placement struct {
	Address uint64           `json:"addr"`
	Shard   int              `json:"shard"`
	Epoch   uint64           `json:"epoch"`
	Nodes   []message.NodeID `json:"nodes"`
	Next    []message.NodeID `json:"next,omitempty"` // the nodes that it is moving to
	Signed  bool             `json:"signed,omitempty"`
	Liars   []health.Liar    `json:"liars,omitempty"` // those of the nodes against which there is evidence
}
