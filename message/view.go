package message

import "math"

// Operands are the four fields of a Message whose meaning depends on the operation. For example, a CAS has the expected number in
// Size and the new one in Value. Code that used those fields directly would be hard to read, so it uses a [View].
type Operands struct{ Size, Value, Token, Length uint64 }

// A View names the operands of one kind of request or reply, and hides how flags and optional values are packed into them.
// [Set] encodes a view, and the method of Message that has the view's name decodes it:
//
//	message.Set(reply, message.FeedReply{Cursor: next, Gap: true})
//	if reply.FeedReply().Gap { … }
//
// Neither allocates. Decoding checks nothing: a reply does not name its operation, so the caller must know which view applies.
//
// An operation needs no view if Size is a number of bytes, Token a token, Length a duration, and Value its one further argument
// or result, or if named constants list a field's values.
type View interface{ Operands() Operands }

// Set replaces all four operands of m with the encoding of v. It is generic so that v is not boxed.
func Set[V View](m *Message, v V) {
	o := v.Operands()
	m.Size = o.Size
	m.Value = o.Value
	m.Token = o.Token
	m.Length = o.Length
}

// oneIf encodes a flag as 1 or 0.
func oneIf(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// Values that select a variant of a request.
const (
	DirectoryLinearizable = 1 // DIRECTORY: read at the directory's leader, not from the node's copy
	MapdStart             = 1 // MAPD: start the daemon if it is not running
	RestoreApply          = 0 // RESTORE: restart the companies as Data describes
	RestoreCancel         = 1 // RESTORE: only start a new epoch, which cancels the restores planned so far
)

// The accessors below cover fields that have the same second meaning in several operations.

// Acks returns the setting in a MALLOC, RESERVE, COMMIT, WRITE or OUTCOME, or in the reply to DUMP (section 16). It may not be Valid.
func (m *Message) Acks() Acks { return Acks(min(m.Length, math.MaxUint8)) }

// SetAcks is the inverse of Acks.
func (m *Message) SetAcks(a Acks) { m.Length = uint64(a) }

// Fence returns the [Directory.Fence] under which the client planned a request about keys or names, or 0: section 4.
func (m *Message) Fence() uint64 { return m.Term }

// SetFence is the inverse of Fence.
func (m *Message) SetFence(fence uint64) { m.Term = fence }

// Leaf returns the number of the receipt's leaf in the reply to a change, if there is one: section 18.
// The reply carries that number plus 1 in Low, so that 0 can mean no receipt.
func (m *Message) Leaf() (number uint64, ok bool) { return m.Low - 1, m.Low != 0 }

// ReadCounts returns the numbers of register reads that a client reports in a REGGET, REGSHOW or STATS: section 6.
func (m *Message) ReadCounts() (oneRound, twoRounds uint64) { return m.Seq, m.Low }

// SetReadCounts is the inverse of ReadCounts.
func (m *Message) SetReadCounts(oneRound, twoRounds uint64) {
	m.Seq = oneRound
	m.Low = twoRounds
}

// RegisterPause returns the directory epoch up to which a REGGET or REGLIST pauses the writes of registers, or 0: section 6. In the
// reply to a REGPUT, it is not 0 while they are paused.
func (m *Message) RegisterPause() uint64 { return m.Token }

// SetRegisterPause is the inverse of RegisterPause.
func (m *Message) SetRegisterPause(epoch uint64) { m.Token = epoch }

// RegisterFloor returns the replica's [Directory.RegisterFloor] in the reply to a REGTAG, REGGET or REGPUT: section 6.
func (m *Message) RegisterFloor() uint64 { return m.Length }

// SetRegisterFloor is the inverse of RegisterFloor.
func (m *Message) SetRegisterFloor(ts uint64) { m.Length = ts }

// RegisterEpoch returns the epoch of the sender's configuration in a message about registers: section 6.
func (m *Message) RegisterEpoch() uint64 { return m.Term }

// Incarnation returns the incarnation of the register replica that a request is meant for, or that sent a reply.
func (m *Message) Incarnation() uint64 { return m.Index }

// SetReplica sets RegisterEpoch and Incarnation.
func (m *Message) SetReplica(epoch, incarnation uint64) {
	m.Term = epoch
	m.Index = incarnation
}
