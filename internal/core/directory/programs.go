package directory

import (
	"encoding/json"
	"maps"

	"dmalloc/message"
)

// Programs that announce no format were released before format 6. Those that know format 5 send a signing key in BOOT.
const (
	// Unannounced is the newest format that a program may know if it announces none.
	Unannounced   = 5
	beforeSigning = 4
)

// Announced returns the newest format that the sender of a BOOT or ADMIT may know.
func Announced(m *message.Message) int {
	if m.Value != 0 {
		return int(min(m.Value, 1<<16))
	}
	var said message.Node
	if m.Op == message.BOOT && json.Unmarshal(m.Data, &said) == nil && said.Signs == "" {
		return beforeSigning
	}
	return Unannounced
}

// Programs maps each node to the format that it announced at its last start.
//
// It is not replicated state: older programs do not record it, and all owners must reach the same state. So snapshots
// omit it, no log entry's result depends on it, and a node may be missing. A Programs is never modified.
type Programs map[message.NodeID]int

// after returns p as it is after the directory has accepted m.
func (p Programs) after(m *message.Message) Programs {
	var said message.Node
	if m.Op != message.BOOT || json.Unmarshal(m.Data, &said) != nil {
		return p
	}
	next := Programs{}
	maps.Copy(next, p)
	next[said.ID] = Announced(m)
	return next
}

// Programs returns what the BOOT entries that this replica has applied since it was loaded announced.
func (s *State) Programs() Programs { return s.programs }
