package directory

import (
	"bytes"
	"maps"
	"strconv"

	"dmalloc/message"
)

// A program is a version of the dmalloc binary. When a node starts or joins, its program announces the newest data format that
// it knows, in the Value of BOOT or ADMIT. Programs that were released before format 6 announce none. Among those, the ones that
// know format 5 can be recognized, because they send a signing key in BOOT.
const (
	// Unannounced is the newest format that a program may know if it announces none.
	Unannounced = 5
	// beforeSigning is the newest format that a program may know if it also sends no signing key.
	beforeSigning = 4
)

// Announced returns the newest format that the sender of a BOOT or ADMIT may know.
func Announced(m *message.Message) int {
	if m.Value != 0 {
		return int(min(m.Value, 1<<16)) // the limit only keeps an absurd value from overflowing
	}
	// A search for the field is reliable without decoding: inside a JSON string, its quotes would be escaped.
	if m.Op == message.BOOT && !bytes.Contains(m.Data, []byte(`"signs":`)) {
		return beforeSigning
	}
	return Unannounced
}

// Programs maps each node to the format that it announced at its last start.
//
// It is not replicated state: older programs do not record it, and all owners must reach the same state. So snapshots
// omit it, no log entry's result depends on it, and a node may be missing.
type Programs map[message.NodeID]int

// after records that the directory has accepted m, and returns the updated map.
func (p Programs) after(m *message.Message) Programs {
	if m.Op != message.BOOT {
		return p
	}
	// Every program encodes the ID first. Reading it there saves decoding the JSON a second time.
	digits, _, _ := bytes.Cut(bytes.TrimPrefix(m.Data, []byte(`{"id":`)), []byte(","))
	id, err := strconv.ParseUint(string(digits), 10, 32)
	if err != nil {
		return nil // it is unknown which node has started, so any entry may be out of date now
	}
	if p == nil {
		p = Programs{}
	}
	p[message.NodeID(id)] = Announced(m)
	return p
}

// Programs returns the formats announced in the BOOT entries that this replica has applied since it was loaded.
func (s *State) Programs() Programs { return maps.Clone(s.programs) }
