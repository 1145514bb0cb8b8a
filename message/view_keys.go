package message

// This file has the views of the messages about transactions, keys and change feeds (sections 17, 19 and 20 of the specification,
// in doc_features.go).
//
// A view is a struct that names the operands (Size, Value, Token and Length) of one kind of request or reply. Its method Operands
// encodes it, for message.Set, and the method of Message that has the view's name decodes it. oneIf encodes a bool as 1 or 0.
//
// Several views mention live documents. A leader changes those in its cache, and writes them to the log later (PAGEOUT). An
// in-doubt transaction is a prepared one whose outcome the company does not know yet.

// TxnState is the state of a transaction at its home, the company that coordinates its two-phase commit.
type TxnState uint64

const (
	TxnUndecided TxnState = iota
	TxnCommitted
	TxnEnded // it was aborted, or is no longer prepared anywhere
)

// GetReply is the reply to GET. It has more fields than a message has operands, so two operands have several meanings:
//
//	Value   Type if the key exists, and otherwise Newest
//	Token   1 if Live is set, LeftMS+1 for a key that expires, and otherwise 0
type GetReply struct {
	Version uint64 // 0 if the key does not exist
	Type    uint64 // of the value, if the key exists
	Newest  uint64 // if it does not: a version that separates its past versions from its future ones
	Size    uint64 // of the value; any bytes of Data after it list in-doubt transactions (see [Doubt])
	LeftMS  uint64 // the time until the key expires; 0 if it never does
	Live    bool   // a live document: the reply's Index is a version, not a log index (section 20). LeftMS is then 0
}

func (v GetReply) Operands() Operands {
	o := Operands{Length: v.Version, Value: v.Type, Size: v.Size, Token: oneIf(v.Live)}
	if v.Version == 0 {
		o.Value = v.Newest
	}
	if !v.Live && v.LeftMS != 0 {
		o.Token = v.LeftMS + 1
	}
	return o
}

func (m *Message) GetReply() GetReply {
	v := GetReply{
		Version: m.Length,
		Type:    m.Value,
		Size:    m.Size,
		LeftMS:  max(m.Token, 1) - 1,
		Live:    m.Token == 1,
	}
	if v.Version == 0 {
		v.Type = 0
		v.Newest = m.Value
	}
	return v
}

// ScanPage is the reply to SCAN.
type ScanPage struct {
	Mode     ScanMode
	More     bool   // the reply ends before the range does
	Count    uint64 // the number of keys
	RowBytes uint64 // the size of the rows or the Tally; any bytes of Data after that list in-doubt transactions
	NowMS    uint64 // the Unix time against which to judge deadlines; may be 0 if no key has one
}

func (v ScanPage) Operands() Operands {
	return Operands{Length: ScanLength(v.Mode, v.More), Value: v.Count, Size: v.RowBytes, Token: v.NowMS}
}

func (m *Message) ScanPage() ScanPage {
	mode, more := ScanReply(m)
	return ScanPage{Mode: mode, More: more, Count: m.Value, RowBytes: m.Size, NowMS: m.Token}
}

// LockRequest is a CHANGE that acquires a lock.
type LockRequest struct {
	DelayMS uint64 // how long the leader may delay it while the lock is held; the leader replaces this with the actual delay
}

func (v LockRequest) Operands() Operands { return Operands{Length: v.DelayMS} }

func (m *Message) LockRequest() LockRequest { return LockRequest{DelayMS: m.Length} }

// ChangeReply is the reply to a successful CHANGE or COMMITPREPARED.
type ChangeReply struct {
	Applied bool   // false if a COMMITPREPARED found that the transaction had already ended
	Version uint64 // of the last key that was set, or 0; the earlier keys have the versions just below
	HasHash bool
	Hash    uint32 // of the document after an edit, so that a repeated request can report it again
}

func (v ChangeReply) Operands() Operands {
	return Operands{
		Value:  oneIf(v.Applied),
		Length: v.Version,
		Size:   oneIf(v.HasHash)<<32 | uint64(v.Hash), // bit 32 tells a hash of 0 from no hash
	}
}

func (m *Message) ChangeReply() ChangeReply {
	return ChangeReply{
		Applied: m.Value == 1,
		Version: m.Length,
		HasHash: m.Size&(1<<32) != 0,
		Hash:    uint32(m.Size),
	}
}

// IncrementReply is the reply to a successful CHANGE whose last item is an increment. The same reply can be decoded as a
// [ChangeReply], so Operands also sets Value, which that view reads as Applied.
type IncrementReply struct {
	Version uint64
	Sum     int64  // the key's new value
	LeftMS  uint64 // the time until the key expires; 0 if it never does
}

func (v IncrementReply) Operands() Operands {
	return Operands{Value: oneIf(v.Version != 0), Length: v.Version, Size: uint64(v.Sum), Token: v.LeftMS}
}

func (m *Message) IncrementReply() IncrementReply {
	return IncrementReply{Version: m.Length, Sum: int64(m.Size), LeftMS: m.Token}
}

// DropKeysReply is the reply to a successful CHANGE that ends with a DropKeys.
type DropKeysReply struct {
	Deleted uint64
	Left    uint64 // the keys that are still in the range
}

func (v DropKeysReply) Operands() Operands { return Operands{Value: v.Deleted, Size: v.Left} }

func (m *Message) DropKeysReply() DropKeysReply { return DropKeysReply{Deleted: m.Value, Left: m.Size} }

// PrepareReply is the reply to a successful PREPARE.
type PrepareReply struct {
	Prepared bool // always true in a successful reply
	Acks     Acks // the strongest setting among the allocations that the transaction changes
}

func (v PrepareReply) Operands() Operands {
	return Operands{Value: oneIf(v.Prepared), Length: uint64(v.Acks)}
}

func (m *Message) PrepareReply() PrepareReply {
	return PrepareReply{Prepared: m.Value == 1, Acks: Acks(m.Length)}
}

// OutcomeReply is the reply to OUTCOME. Size and Tag are as in the [AllocReply] of a committed allocation.
type OutcomeReply struct {
	Committed bool // otherwise the transaction is now aborted
	Size      uint64
	Tag       uint64
	Serial    uint64
}

func (v OutcomeReply) Operands() Operands {
	return Operands{Value: oneIf(v.Committed), Size: v.Size, Token: v.Tag, Length: v.Serial}
}

func (m *Message) OutcomeReply() OutcomeReply {
	return OutcomeReply{Committed: m.Value == 1, Size: m.Size, Tag: m.Token, Serial: m.Length}
}

// LookReply is the reply to a LOOK that asks a transaction's home for its decision.
type LookReply struct {
	State TxnState
}

func (v LookReply) Operands() Operands { return Operands{Value: uint64(v.State)} }

func (m *Message) LookReply() LookReply { return LookReply{State: TxnState(m.Value)} }

// CheckFailure is a reply with the code Conflict and without a Txn: a check of the transaction has failed.
type CheckFailure struct {
	Check uint64 // the number of the item that failed, counted from 1; 0 if the refusal names none
	Size  uint64 // for a CheckBytes: the number of bytes at Address
}

func (v CheckFailure) Operands() Operands { return Operands{Value: v.Check, Size: v.Size} }

func (m *Message) CheckFailure() CheckFailure { return CheckFailure{Check: m.Value, Size: m.Size} }

// LockConflict is a refusal whose Txn is a prepared transaction that holds a lock which the request needs.
type LockConflict struct {
	Home CompanyID // the coordinator of that transaction
}

func (v LockConflict) Operands() Operands { return Operands{Value: uint64(v.Home)} }

func (m *Message) LockConflict() LockConflict { return LockConflict{Home: CompanyID(m.Value)} }

// PinReadReply is the reply to a PIN with the step PinRead, which reads keys as they were at one instant.
type PinReadReply struct {
	RowBytes uint64
	More     bool // more rows follow
}

func (v PinReadReply) Operands() Operands { return Operands{Size: v.RowBytes, Length: oneIf(v.More)} }

func (m *Message) PinReadReply() PinReadReply {
	return PinReadReply{RowBytes: m.Size, More: m.Length == 1}
}

// RefreshReply is the reply to REFRESH.
type RefreshReply struct {
	Examined uint64 // the number of items that the reply covers
	Newest   uint64 // the newest version of all keys
	Live     bool   // the keys are live documents, so the reply's Index is a version, not a log index (section 20)
}

func (v RefreshReply) Operands() Operands {
	return Operands{Value: v.Examined, Length: v.Newest, Token: oneIf(v.Live)}
}

func (m *Message) RefreshReply() RefreshReply {
	return RefreshReply{Examined: m.Value, Newest: m.Length, Live: m.Token == 1}
}

// FeedRequest is a FEED: section 19.
type FeedRequest struct {
	Kind   uint64 // PlainFeed, LiveFeed or KeyFeed
	Cursor uint64 // the client has the changes up to here; 0 starts now
	WaitMS uint64 // how long the owner may wait for a change
}

func (v FeedRequest) Operands() Operands {
	return Operands{Length: v.Kind, Value: v.Cursor, Size: v.WaitMS}
}

func (m *Message) FeedRequest() FeedRequest {
	return FeedRequest{Kind: m.Length, Cursor: m.Value, WaitMS: m.Size}
}

// FeedReply is the reply to FEED.
type FeedReply struct {
	Cursor uint64 // for the next request
	Gap    bool   // the owner no longer has the changes since the request's cursor, so the client must reread its keys
	NowMS  uint64 // for a KeyFeed: the owner's Unix time; 0 from a release whose rows have no values
}

func (v FeedReply) Operands() Operands {
	return Operands{Value: v.Cursor, Length: oneIf(v.Gap), Token: v.NowMS}
}

func (m *Message) FeedReply() FeedReply {
	return FeedReply{Cursor: m.Value, Gap: m.Length == 1, NowMS: m.Token}
}

// PageOutRequest is a PAGEOUT, with which a leader writes its cached live documents to the log: section 20.
type PageOutRequest struct {
	Reserve uint64 // the number of versions to reserve for the leader
	Written uint64 // with this entry, the log has all changes up to this version
}

func (v PageOutRequest) Operands() Operands { return Operands{Size: v.Reserve, Token: v.Written} }

func (m *Message) PageOutRequest() PageOutRequest {
	return PageOutRequest{Reserve: m.Size, Written: m.Token}
}

// PageOutReply is the reply to PAGEOUT. The leader may issue the versions in (After, Last].
type PageOutReply struct {
	After uint64
	Last  uint64
}

func (v PageOutReply) Operands() Operands { return Operands{Value: v.After, Length: v.Last} }

func (m *Message) PageOutReply() PageOutReply { return PageOutReply{After: m.Value, Last: m.Length} }

// OutboundRequest is an OUTBOUND that plans a batch of keys to move.
type OutboundRequest struct {
	MaxKeys  uint64
	MaxBytes uint64
}

func (v OutboundRequest) Operands() Operands { return Operands{Value: v.MaxKeys, Size: v.MaxBytes} }

func (m *Message) OutboundRequest() OutboundRequest {
	return OutboundRequest{MaxKeys: m.Value, MaxBytes: m.Size}
}

// OutboundReply is the reply to an OUTBOUND that reads a batch.
type OutboundReply struct {
	Keys   uint64
	Bytes  uint64
	Newest uint64 // at least every version and index that the company has reported for the keys
}

func (v OutboundReply) Operands() Operands {
	return Operands{Value: v.Keys, Size: v.Bytes, Length: v.Newest}
}

func (m *Message) OutboundReply() OutboundReply {
	return OutboundReply{Keys: m.Value, Bytes: m.Size, Newest: m.Length}
}
