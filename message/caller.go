package message

// Caller identifies the user on whose behalf a request is made, to control access to protected memory: section 21. The node that
// accepts a request sets it from the sender's credentials, and overwrites whatever a client has put there.
type Caller uint64

const (
	// AnyCaller has a limited role, or could not be identified. A node's requests for itself have this value, too.
	AnyCaller Caller = iota
	// AdminCaller has the role admin. In a cluster without credentials, it is the Unix user who runs the node.
	AdminCaller

	firstUnixCaller // the Caller of uid 0; the other uids follow
)

// UnixCaller returns the Caller for another Unix user of a node's machine, in a cluster without credentials.
func UnixCaller(uid uint32) Caller { return firstUnixCaller + Caller(uid) }

// Protected reports whether the mapping is the memory of a program that runs with --threads, which only its Unix owner and admins
// may use. Such memory is a scratch mapping (the heap of a parallel program) whose file has an owner. A UID of -1 means no owner.
func (m *Mapping) Protected() bool { return m.Scratch() && m.Attributes().UID >= 0 }

// Admits reports whether a caller may read or change the mapped memory.
func (m *Mapping) Admits(c Caller) bool {
	return !m.Protected() || c == AdminCaller || c == UnixCaller(uint32(m.File.UID))
}

// FromMapd reports whether m is a request that only the mapd of a node sends.
func (m *Message) FromMapd() bool {
	// In both operations, Value selects the step.
	mapdStep := m.Op == MAP && m.Value >= MapUnlink // every step except MapOpen, MapClose and MapAccept
	load := m.Op == MAPS && m.Value == MapsLoad
	return mapdStep || load
}
