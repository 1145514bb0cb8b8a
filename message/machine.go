package message

import (
	"slices"
	"strings"
)

// MachinesFormat is the first data format whose directory records the nodes' machines.
const MachinesFormat = 10

// Machine describes the real memory that is available to a node. A value is never modified once it is in a directory.
type Machine struct {
	Limits []MemoryLimit `json:"limits"`
	Spills bool          `json:"spills,omitempty"` // the node keeps its pages on disk, so the limits do not apply to them
}

// Equal reports whether two descriptions are the same. Either may be nil.
func (m *Machine) Equal(other *Machine) bool {
	if m == nil || other == nil {
		return m == other
	}
	return m.Spills == other.Spills && slices.Equal(m.Limits, other.Limits)
}

// MemoryLimit is the size of a machine's RAM, or the memory limit of a cgroup.
type MemoryLimit struct {
	ID     uint64 `json:"id,string"` // equal for all nodes that share this memory
	Bytes  uint64 `json:"bytes"`
	Cgroup bool   `json:"cgroup,omitempty"`
}

// MachineFullAdvice ends the text of an OutOfMemory that is due to a --memory that does not fit into a MemoryLimit.
const MachineFullAdvice = "delete data, provide more memory, run fewer nodes on that machine, or use --spill"

// IsNodeFull reports whether err says that a node lacks disk space or real memory. Code that rewords an OutOfMemory must keep
// such a text, because the usual advice would not help.
func IsNodeFull(err error) bool {
	machineFull := CodeOf(err) == OutOfMemory && strings.HasSuffix(err.Error(), MachineFullAdvice)
	return machineFull || IsDiskFull(err)
}
