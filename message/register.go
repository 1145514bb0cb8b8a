package message

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// Space is a namespace of registers. The same number in two spaces identifies two different registers.
type Space uint8

const (
	UserSpace Space = iota // the registers that users read and write
	JobSpace               // chunks of job modules

	spaceEnd
)

// Valid reports whether this version of the protocol defines the space.
func (s Space) Valid() bool { return s < spaceEnd }

// RegisterID identifies a register by its space and an arbitrary 64-bit number.
type RegisterID struct {
	Space   Space
	Address uint64
}

func (r RegisterID) String() string {
	if r.Space == UserSpace {
		return fmt.Sprintf("register %d", r.Address)
	}
	return fmt.Sprintf("register %d of space %d", r.Address, r.Space)
}

// Less orders registers by space, then by address.
func (r RegisterID) Less(o RegisterID) bool {
	if r.Space != o.Space {
		return r.Space < o.Space
	}
	return r.Address < o.Address
}

// Tag orders the writes to a register: by TS, then Writer, then Op. No two writes have the same tag, because a writer is one live
// process and numbers its operations. A register that was never written has the zero Tag. The JSON form is {"ts":3,"writer":"32
// hexadecimal digits","op":1}.
type Tag struct {
	TS     uint64
	Writer ClientID
	Op     uint64
}

// Compare returns -1 if t is older than u, +1 if it is newer, and 0 if they are equal.
func (t Tag) Compare(u Tag) int {
	switch {
	case t.TS != u.TS:
		return compareResult(t.TS < u.TS)
	case t.Writer != u.Writer:
		return compareResult(string(t.Writer[:]) < string(u.Writer[:]))
	case t.Op != u.Op:
		return compareResult(t.Op < u.Op)
	}
	return 0
}

func compareResult(less bool) int {
	if less {
		return -1
	}
	return 1
}

// IsZero reports whether t is the tag of a register that was never written.
func (t Tag) IsZero() bool { return t == Tag{} }

func (t Tag) String() string { return fmt.Sprintf("%d.%x.%d", t.TS, t.Writer[:4], t.Op) }

type tagJSON struct {
	TS     uint64 `json:"ts"`
	Writer string `json:"writer"`
	Op     uint64 `json:"op"`
}

// MarshalJSON encodes the tag as an object with the fields ts, writer and op.
func (t Tag) MarshalJSON() ([]byte, error) {
	return json.Marshal(tagJSON{t.TS, t.Writer.String(), t.Op})
}

// UnmarshalJSON is the inverse of MarshalJSON.
func (t *Tag) UnmarshalJSON(b []byte) error {
	var j tagJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	w, err := hex.DecodeString(j.Writer)
	if err != nil || len(w) != len(t.Writer) {
		return Errorf(InvalidArgument, "invalid writer ID %s: expected 32 hexadecimal digits", Quote(j.Writer))
	}
	t.TS = j.TS
	t.Writer = ClientID(w)
	t.Op = j.Op
	return nil
}

// Tag returns the tag of a register message, which carries TS in Value, and Writer and Op in Txn.
func (m *Message) Tag() Tag { return Tag{TS: m.Value, Writer: m.Txn.Client, Op: m.Txn.Seq} }

// SetTag sets the fields that Tag reads.
func (m *Message) SetTag(t Tag) {
	m.Value = t.TS
	m.Txn = Txn{Client: t.Writer, Seq: t.Op}
}

// Register returns the register of a register message, which carries the space in Company and the number in Address.
func (m *Message) Register() RegisterID {
	return RegisterID{Space: Space(m.Company), Address: uint64(m.Address)}
}

// SetRegister sets the fields that Register reads.
func (m *Message) SetRegister(r RegisterID) {
	m.Company = CompanyID(r.Space)
	m.Address = Addr(r.Address)
}

// Member is a node that stores registers. After losing its disk, the node has a new incarnation and counts as a different member.
type Member struct {
	Node        NodeID `json:"node"`
	Incarnation uint64 `json:"incarnation"`
}

func (m Member) String() string {
	if m.Incarnation == 0 {
		return m.Node.String()
	}
	return fmt.Sprintf("%s.%d", m.Node, m.Incarnation)
}

// Registers is the configuration of the registers: the nodes that store them in one epoch. Each register is stored on Replicas
// of the Members, which are chosen by a hash of its number and by the layout (section 6).
//
// A reconfiguration moves the registers to the members in Next. While Next is set, each operation needs a quorum of the old
// replicas and a quorum of the new ones. A recovery is a reconfiguration that goes on without some lost members.
type Registers struct {
	Cluster  string   `json:"cluster,omitempty"` // a configuration from another cluster is never accepted
	Epoch    uint64   `json:"epoch"`             // starts at 1 and increases with each change
	Replicas int      `json:"replicas"`          // per register
	Members  []Member `json:"members"`           // sorted by node
	Next     []Member `json:"next,omitempty"`    // sorted by node
	// Lost lists the members that a recovery has excluded. The reconfiguration in progress does not wait for them.
	Lost []Member `json:"lost,omitempty"`
	// Discarded maps each node that a recovery excluded to the epoch at which the latest such recovery ended. If the node
	// returns, it must delete the values that it stored before that epoch. The recovery may not have seen their tags, which can
	// therefore exceed those of later writes.
	Discarded map[NodeID]uint64 `json:"discarded,omitempty"`

	// A node's site is its zone and its host, and a register's replicas are spread over different sites. A layout is the number
	// of replicas together with the sites. The values of these fields are never modified in place, so Clone shares them.
	Sites      []Site           `json:"sites,omitempty"`       // with Replicas, the RegisterLayout of Members
	NextLayout *RegisterLayout  `json:"next_layout,omitempty"` // the layout of Next, if it differs
	Former     []RegisterLayout `json:"former,omitempty"`      // earlier layouts, oldest first; signed values may date from them
}

// RegisterLayout determines which of the members store each register.
type RegisterLayout struct {
	Replicas int    `json:"replicas"`
	Sites    []Site `json:"sites,omitempty"` // by node ID; empty if they do not affect the placement
	Until    uint64 `json:"until,omitempty"` // in Registers.Former: its last epoch
}

// Equal reports whether two layouts have the same number of replicas and the same sites.
func (l RegisterLayout) Equal(o RegisterLayout) bool {
	return l.Replicas == o.Replicas && slices.Equal(l.Sites, o.Sites)
}

// Site returns the site of a node, or the zero Site if the layout is older than the node.
func (l RegisterLayout) Site(n NodeID) Site {
	if int64(n) >= int64(len(l.Sites)) {
		return Site{}
	}
	return l.Sites[n]
}

// Layout returns the layout of r.Members.
func (r Registers) Layout() RegisterLayout {
	return RegisterLayout{Replicas: r.Replicas, Sites: r.Sites}
}

// Target returns the layout that applies once the reconfiguration in progress has finished.
func (r Registers) Target() RegisterLayout {
	if r.NextLayout != nil {
		return *r.NextLayout
	}
	return r.Layout()
}

// LayoutAt returns the layout that signed registers had in an epoch.
func (r Registers) LayoutAt(epoch uint64) RegisterLayout {
	for _, l := range r.Former {
		if epoch <= l.Until {
			return l
		}
	}
	return r.Layout()
}

// KnowsLayouts is the Length of a register request whose sender follows Registers.Sites and Registers.NextLayout.
const KnowsLayouts = 1

// RegistersUnused reports whether no user has written a register, as far as the directory knows. It can be true for a while after
// the first write, because a node that cannot reach the directory reports late.
func (d *Directory) RegistersUnused() bool { return !d.RegistersUsed }

// MaxReplicas is the maximum number of replicas of a register or a company.
const MaxReplicas = 9

// Check validates a configuration that was received from another process.
func (r Registers) Check() error {
	target := r.Target().Replicas // the number of replicas after the reconfiguration in progress, if any
	validReplicas := min(r.Replicas, target) >= 1 && max(r.Replicas, target) <= MaxReplicas
	if r.Epoch == 0 || !validReplicas || len(r.Members) == 0 {
		moving := ""
		if target != r.Replicas {
			moving = fmt.Sprintf(", changing to %d replicas", target)
		}
		return Errorf(InvalidArgument, "invalid register configuration: %d replicas on %d nodes in epoch %d%s",
			r.Replicas, len(r.Members), r.Epoch, moving)
	}

	for _, list := range [][]Member{r.Members, r.Next} {
		if len(list) > MaxNodes {
			return Errorf(InvalidArgument, "invalid register configuration: %d members, but the limit is %d", len(list), MaxNodes)
		}
		for i, m := range list {
			outOfOrder := i > 0 && list[i-1].Node >= m.Node
			if m.Node >= MaxNodes || outOfOrder {
				return Errorf(InvalidArgument, "invalid register configuration: node %s is out of order or out of range", m.Node)
			}
		}
	}
	return nil
}

// Clone returns a copy of the configuration that shares only the layouts, which are never modified in place.
func (r Registers) Clone() Registers {
	r.Members = append([]Member(nil), r.Members...)
	r.Next = append([]Member(nil), r.Next...)
	r.Lost = append([]Member(nil), r.Lost...)
	r.Discarded = maps.Clone(r.Discarded)
	return r
}
