package message

// CompareFormat is the first data format in which the owners of a company compare their states by themselves.
const CompareFormat = 10

// FingerprintRequest is a FINGERPRINT, which one owner sends to another: section 7.
type FingerprintRequest struct {
	Replica uint64 // the replica that is asked
	Mark    bool   // asks the leader for a COMPARE after the entry at Index, instead of a fingerprint
	Sum     uint64 // the sender's own fingerprint at Index, or 0
}

func (v FingerprintRequest) Operands() Operands {
	return Operands{Size: oneIf(v.Mark), Value: v.Replica, Token: v.Sum}
}

func (m *Message) FingerprintRequest() FingerprintRequest {
	return FingerprintRequest{Replica: m.Value, Mark: m.Size != 0, Sum: m.Token}
}

// FingerprintReply answers a FINGERPRINT.
type FingerprintReply struct {
	Sum      uint64 // 0 if it is not ready
	Reloaded bool   // the replica has loaded its own files again since it last agreed with a majority
	Copied   bool   // it has loaded a Raft snapshot from the node Source since then
	Source   NodeID
}

func (v FingerprintReply) Operands() Operands {
	return Operands{Size: oneIf(v.Reloaded), Value: uint64(v.Source), Token: v.Sum, Length: oneIf(v.Copied)}
}

func (m *Message) FingerprintReply() FingerprintReply {
	return FingerprintReply{Sum: m.Token, Reloaded: m.Size != 0, Copied: m.Length != 0, Source: NodeID(m.Value)}
}
