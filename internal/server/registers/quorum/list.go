package quorum

import (
	"cmp"
	"fmt"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// Row describes one register in the reply to REGLIST.
type Row struct {
	Space   message.Space `json:"space,omitempty"`
	Address uint64        `json:"addr"`
	Size    uint64        `json:"size"`
	Tag     message.Tag   `json:"tag"`
	Erased  bool          `json:"erased,omitempty"` // the value is registers.Tombstone, which replicas copy, but users do not see
}

// ID returns the ID of the row's register.
func (r Row) ID() message.RegisterID { return message.RegisterID{Space: r.Space, Address: r.Address} }

// MaxRows is the maximum number of registers in one REGLIST reply. A row takes less than 192 bytes of JSON.
const MaxRows = 4096

// pageRows is the number of registers that this node asks another to list at once.
func (k *Server) pageRows() int { return cmp.Or(k.cfg.Thresholds.RegisterRows, MaxRows) }

// handleList serves REGLIST. It lists at most m.Value registers in order, starting at m.Register(). If m.Data is not empty, it
// is a bitmap of the shards to include.
func (k *Server) handleList(m *message.Message, reply func(*message.Message)) {
	if len(m.Data) != 0 && len(m.Data) != ring.Shards/8 {
		why := fmt.Sprintf("a shard bitmap must be %d bytes, not %d", ring.Shards/8, len(m.Data))
		reply(m.Answer(message.InvalidArgument, why))
		return
	}

	want := func(shard int) bool { return true }
	if len(m.Data) > 0 {
		want = shardSet(m.Data).has
	}
	limit := int(min(max(m.Value, 1), MaxRows))
	entries := k.store.List(m.Register(), limit, want)

	rows := make([]Row, len(entries))
	lie := k.liar.nextLie()
	for i, e := range entries {
		rows[i] = Row{
			Space:   e.ID.Space,
			Address: e.ID.Address,
			Size:    k.valueSize(e.Size, e.Tag), // without the certificate of a signed register
			Tag:     e.Tag,
		}
		rows[i].Erased = rows[i].Size == uint64(len(registers.Tombstone)) && k.isErased(e.ID)
		if lie != 0 { // an injected fault
			rows[i].Tag = k.falseValue(lie, e.ID).Tag
		}
	}

	a := m.Answer(message.Done, "")
	a.SetReplica(k.Registers().Epoch, k.cfg.Self.Incarnation)
	a.Data = message.JSON(rows)
	reply(a)
}

// isErased reports whether this replica's value of a register is the tombstone. One that cannot be read is not.
func (k *Server) isErased(id message.RegisterID) bool {
	have, _, err := k.store.Get(id, message.MaxData)
	value := have.Value
	if err == nil && k.signing != nil {
		var r signed.Record
		r, err = signed.ParseRecord(value)
		value = r.Value
	}
	return err == nil && registers.IsErased(id, value)
}

// HasUserRegisters reports whether this replica stores a register of UserSpace, which sorts first.
func (k *Server) HasUserRegisters() bool {
	first := k.store.List(message.RegisterID{}, 1, nil)
	return len(first) > 0 && first[0].ID.Space == message.UserSpace
}

// shardSet is a bitmap of shards.
type shardSet []byte

func newShardSet() shardSet       { return make(shardSet, ring.Shards/8) }
func (s shardSet) add(i int)      { s[i/8] |= 1 << (i % 8) }
func (s shardSet) has(i int) bool { return s[i/8]&(1<<(i%8)) != 0 }
func (s shardSet) empty() bool    { return string(s) == string(newShardSet()) }

// formatGroups describes the replicas of a shard, such as "nodes 0, 1 and 2, moving to nodes 1, 2 and 3".
func formatGroups(groups [][]message.Member) string {
	text := ""
	for i, g := range groups {
		if i > 0 {
			text += ", moving to "
		}
		for j, m := range g {
			switch {
			case j > 0 && j == len(g)-1:
				text += " and "
			case j > 0:
				text += ", "
			default:
				text += "nodes "
			}
			text += m.Node.String()
		}
	}
	return text
}
