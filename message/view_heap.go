package message

// This file has the views of the messages about allocations, runs, mappings and names.
//
// Every Message has four general-purpose numbers, its operands: Size, Value, Token and Length. Each operation uses them for its
// own purposes. A view is a struct that gives them meaningful names for one kind of request or reply. Two methods convert it:
//
//	func (v CASRequest) Operands() Operands     encodes: says which operand carries each field of the view
//	func (m *Message) CASRequest() CASRequest   decodes: reads the same operands back
//
// A sender calls message.Set(m, CASRequest{Old: 1, New: 2}), and the receiver reads m.CASRequest().Old. The other fields of the
// message, such as Address and Data, are used directly. Section numbers refer to the specification in doc.go and doc_*.go.

// AllocReply is the reply to MALLOC, RESERVE, COMMIT or TAG. A RUN or a change of keys that runs out of memory also sets Largest.
type AllocReply struct {
	Size    uint64
	Largest uint64 // with OutOfMemory: the largest size that fits
	Tag     uint64 // the tag of the allocation's name, even if the name is pending or was refused; 0 without a name
}

func (v AllocReply) Operands() Operands {
	return Operands{Size: v.Size, Value: v.Largest, Token: v.Tag}
}

func (m *Message) AllocReply() AllocReply {
	return AllocReply{Size: m.Size, Largest: m.Value, Tag: m.Token}
}

// AllocatedReply is a successful reply to MALLOC, RESERVE, COMMIT, TAKE or DUMP.
type AllocatedReply struct {
	Size   uint64
	Serial uint64 // 0 if the allocation was made before SerialsFormat
	Tag    uint64 // as in AllocReply
}

func (v AllocatedReply) Operands() Operands {
	return Operands{Size: v.Size, Value: v.Serial, Token: v.Tag}
}

func (m *Message) AllocatedReply() AllocatedReply {
	return AllocatedReply{Size: m.Size, Serial: m.Value, Tag: m.Token}
}

// ReserveRequest is a RESERVE.
type ReserveRequest struct {
	Size uint64
	Home uint64 // the ID of the company that decides the transaction, which the receiver must validate
	Acks Acks
	// Spare is how many more blocks of this size the client would like. The company may grant fewer, and before format 10 none.
	Spare uint64
}

func (v ReserveRequest) Operands() Operands {
	return Operands{Size: v.Size, Value: v.Home, Token: v.Spare, Length: uint64(v.Acks)}
}

func (m *Message) ReserveRequest() ReserveRequest {
	return ReserveRequest{Size: m.Size, Home: m.Value, Acks: m.Acks(), Spare: m.Token}
}

// CommitRequest is a COMMIT. Message.Blocks lists the parts that other companies have reserved.
type CommitRequest struct {
	Size     uint64 // of the whole allocation
	HomeSize uint64 // of the first block, which the home stores itself
	Acks     Acks
}

func (v CommitRequest) Operands() Operands {
	return Operands{Size: v.Size, Value: v.HomeSize, Length: uint64(v.Acks)}
}

func (m *Message) CommitRequest() CommitRequest {
	return CommitRequest{Size: m.Size, HomeSize: m.Value, Acks: m.Acks()}
}

// CASRequest is a CAS, which stores New if the word equals Old.
type CASRequest struct {
	Old uint64
	New uint64
}

func (v CASRequest) Operands() Operands { return Operands{Size: v.Old, Value: v.New} }

func (m *Message) CASRequest() CASRequest { return CASRequest{Old: m.Size, New: m.Value} }

// WordReply is the reply to CAS or ADD.
type WordReply struct {
	Old     uint64 // the word before the operation
	Changed bool   // false if a CAS found another number; always true for ADD
}

func (v WordReply) Operands() Operands { return Operands{Value: v.Old, Size: oneIf(v.Changed)} }

func (m *Message) WordReply() WordReply { return WordReply{Old: m.Value, Changed: m.Size == 1} }

// A run is a set of equal blocks that a company preallocates for a node. The node, which is in the message's Final, hands them out
// in order, and reports its progress with CLAIM. A session identifies one start of that node's process.

// RunRequest is a RUN, which asks for a new run: section 11.
type RunRequest struct {
	Session   uint64 // of node Final
	BlockSize uint64
	Count     uint64 // the most blocks to preallocate
}

func (v RunRequest) Operands() Operands {
	return Operands{Value: v.Session, Size: v.BlockSize, Length: v.Count}
}

func (m *Message) RunRequest() RunRequest {
	return RunRequest{Session: m.Value, BlockSize: m.Size, Count: m.Length}
}

// RunReply is the reply to RUN or CLAIM.
type RunReply struct {
	Run       uint64 // identifies the run
	Count     uint64 // the number of blocks in the run
	Allocated uint64 // the blocks below this index are allocated
	End       uint64 // the node may allocate the blocks below this index
}

func (v RunReply) Operands() Operands {
	return Operands{Token: v.Run, Size: v.Count, Value: v.Allocated, Length: v.End}
}

func (m *Message) RunReply() RunReply {
	return RunReply{Run: m.Token, Count: m.Size, Allocated: m.Value, End: m.Length}
}

// ClaimRequest is a CLAIM, which reports a node's progress in a run. It is also a SETTLE that ends one run, which ignores End.
type ClaimRequest struct {
	Session   uint64 // of node Final
	Run       uint64 // 0 in a [SettleAllRequest]
	Allocated uint64 // the node has allocated the blocks below this index
	End       uint64 // it asks to allocate those below this index
}

func (v ClaimRequest) Operands() Operands {
	return Operands{Value: v.Session, Token: v.Run, Size: v.Allocated, Length: v.End}
}

func (m *Message) ClaimRequest() ClaimRequest {
	return ClaimRequest{Session: m.Value, Run: m.Token, Allocated: m.Size, End: m.Length}
}

// SettleAllRequest is a SETTLE that ends all runs that node Final has in its sessions up to Session.
type SettleAllRequest struct {
	Session uint64
	Counted bool // Blocks has a [RunCount] for each run of Session that has allocations
}

func (v SettleAllRequest) Operands() Operands {
	return Operands{Value: v.Session, Length: oneIf(v.Counted)}
}

func (m *Message) SettleAllRequest() SettleAllRequest {
	return SettleAllRequest{Session: m.Value, Counted: m.Length == 1}
}

// FreeRequest is a FREE. It is zero unless it comes from the node that allocated the block from a run. The company may not know of
// that allocation yet, so the request then also reports the node's progress in the run, as a CLAIM does. Run is in Length,
// because the Token of a FREE identifies a lease.
type FreeRequest struct {
	Session   uint64 // of node Final
	Run       uint64
	Allocated uint64 // the node has allocated the blocks below this index
}

func (v FreeRequest) Operands() Operands {
	return Operands{Value: v.Session, Length: v.Run, Size: v.Allocated}
}

func (m *Message) FreeRequest() FreeRequest {
	return FreeRequest{Session: m.Value, Run: m.Length, Allocated: m.Size}
}

// MapRequest is a MAP or a RENEW: section 21.
type MapRequest struct {
	Step   uint64 // MapOpen, MapClose and so on
	Token  uint64 // the mapping's token, or 0
	Epoch  uint64 // the mapping's epoch in which the step was decided
	Offset uint64 // with MapSave: where Data belongs in the allocation
}

func (v MapRequest) Operands() Operands {
	return Operands{Value: v.Step, Token: v.Token, Length: v.Epoch, Size: v.Offset}
}

func (m *Message) MapRequest() MapRequest {
	return MapRequest{Step: m.Value, Token: m.Token, Epoch: m.Length, Offset: m.Size}
}

// MapReply is the reply to MAP, which describes the mapping after the step.
type MapReply struct {
	Size  uint64
	Token uint64 // identifies the mapping
	Epoch uint64
	Home  NodeID // the member that grants pages to the others
}

func (v MapReply) Operands() Operands {
	return Operands{Size: v.Size, Token: v.Token, Length: v.Epoch, Value: uint64(v.Home)}
}

func (m *Message) MapReply() MapReply {
	return MapReply{Size: m.Size, Token: m.Token, Epoch: m.Length, Home: NodeID(m.Value)}
}

// NameStep is a TAG, or a NAME that a leader sends: section 23.
type NameStep struct {
	Step       uint64 // TagIssue, NameClaim and so on
	Tag        uint64 // with TagDecide and TagEnd: the number that identifies this use of the name
	Generation uint64 // of the allocation's company
}

func (v NameStep) Operands() Operands {
	return Operands{Value: v.Step, Token: v.Tag, Length: v.Generation}
}

func (m *Message) NameStep() NameStep {
	return NameStep{Step: m.Value, Tag: m.Token, Generation: m.Length}
}

// NamesReply is the reply to NAMES.
type NamesReply struct {
	Generations uint64 // the sum of the companies' generations
	Reindexing  bool   // entries may be missing, so ask again
}

func (v NamesReply) Operands() Operands {
	return Operands{Token: v.Generations, Length: oneIf(v.Reindexing)}
}

func (m *Message) NamesReply() NamesReply {
	return NamesReply{Generations: m.Token, Reindexing: m.Length == 1}
}

// The remaining types reuse the fields of a Block in the same way, for messages that need a list of numbers. The method Block
// encodes, and the method of Block that has the type's name decodes.

// RunCount is an element of the Blocks of a [SettleAllRequest]: a run, and how many of its blocks are allocated.
type RunCount struct{ Run, Allocated uint64 }

func (v RunCount) Block() Block { return Block{Address: Addr(v.Run), Size: v.Allocated} }

func (b Block) RunCount() RunCount { return RunCount{Run: uint64(b.Address), Allocated: b.Size} }

// AppliedRange is an element of the Blocks of a reply to BATCH: consecutive elements that were applied (section 25).
type AppliedRange struct {
	First  uint64 // the index of the first element
	Count  uint64
	Result uint64 // the first element's address (MALLOC) or version (CHANGE)
}

func (v AppliedRange) Block() Block {
	return Block{Behind: Addr(v.First), Size: v.Count, Address: Addr(v.Result)}
}

func (b Block) AppliedRange() AppliedRange {
	return AppliedRange{First: uint64(b.Behind), Count: b.Size, Result: uint64(b.Address)}
}
