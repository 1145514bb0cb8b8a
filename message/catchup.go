package message

import "math"

// MaxAtomic is the most bytes that a write changes atomically, and the most that a catch-up read returns.
const MaxAtomic = MaxTxBytes

// CatchUpFormat is the first data format in which every node serves catch-up reads.
const CatchUpFormat = 10

// CatchUpRequest is a READ that returns only what has changed in its range, which may be longer than MaxData.
//
// The Data of the reply is a list of SetBytes items, and its Size is the length of that list. The items have every byte that the
// log entries from Since on have changed, and may have others. They show the range at the reply's Index. If they would have more
// than MaxAtomic bytes, the reply is Conflict. Prepared transactions follow the items, as in the reply to any READ.
type CatchUpRequest struct {
	Size  uint64
	Since uint64 // a log index; 0 in an ordinary READ
}

// Special values of CatchUpRequest.Since.
const (
	SinceStart = 1              // return all bytes
	SinceNow   = math.MaxUint64 // return no bytes, but only the Index
)

func (v CatchUpRequest) Operands() Operands { return Operands{Size: v.Size, Value: v.Since} }

func (m *Message) CatchUpRequest() CatchUpRequest {
	return CatchUpRequest{Size: m.Size, Since: m.Value}
}
