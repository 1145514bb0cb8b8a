package message

import "time"

// This file has the views of the messages about the cluster, snapshots, receipts and diagnostics.
//
// A view is a struct that names the operands (Size, Value, Token and Length) of one kind of request or reply. Its method Operands
// encodes it, for message.Set, and the method of Message that has the view's name decodes it. A field that is "not validated" is
// a raw number from the sender, whose range the receiver must check. Section numbers refer to the specification in doc.go and
// doc_*.go.

// DirectoryReply is the reply to a DIRECTORY that reads the node's copy.
type DirectoryReply struct {
	Generations uint64        // the greatest Directory.Generations that the node has seen
	Known       time.Duration // for how long, at least, those generations have been in force; not validated
}

func (v DirectoryReply) Operands() Operands {
	return Operands{Token: v.Generations, Length: uint64(v.Known)}
}

func (m *Message) DirectoryReply() DirectoryReply {
	return DirectoryReply{Generations: m.Token, Known: time.Duration(m.Length)}
}

// RecordRequest is a RECORD: section 4.
type RecordRequest struct {
	Step       uint64 // RecordQuery, RecordResult and so on
	Subject    uint64 // the Code of a RecordRefusal, or the CompanyID of a RecordLookup; not validated
	Generation uint64 // with RecordLookup: the generation of that company
}

func (v RecordRequest) Operands() Operands {
	return Operands{Value: v.Step, Size: v.Subject, Length: v.Generation}
}

func (m *Message) RecordRequest() RecordRequest {
	return RecordRequest{Step: m.Value, Subject: m.Size, Generation: m.Length}
}

// RecordReply is the reply to a RECORD with the step RecordQuery.
type RecordReply struct {
	Absent bool // the directory has no stored reply for the request
}

func (v RecordReply) Operands() Operands { return Operands{Length: oneIf(v.Absent)} }

func (m *Message) RecordReply() RecordReply { return RecordReply{Absent: m.Length == 1} }

// SnapReply is the reply to SNAP, which freezes or captures a company: section 15. Step and Token repeat the request's.
type SnapReply struct {
	Step     uint64
	Token    uint64
	Prepared uint64 // the number of prepared transactions, which must end before the capture
}

func (v SnapReply) Operands() Operands {
	return Operands{Value: v.Step, Token: v.Token, Length: v.Prepared}
}

func (m *Message) SnapReply() SnapReply {
	return SnapReply{Step: m.Value, Token: m.Token, Prepared: m.Length}
}

// TreeRequest is a SIGN, PROVE or LEAVES, which concern the first Size leaves of a receipt tree: section 18.
type TreeRequest struct {
	Generation uint64
	Size       uint64 // in a SIGN, 0 selects the newest tree of any generation
	Leaf       uint64 // the leaf whose inclusion to prove, or the first one to return
	OldSize    uint64 // in a PROVE, if not 0: prove consistency with the tree of this size instead
}

func (v TreeRequest) Operands() Operands {
	return Operands{Token: v.Generation, Size: v.Size, Value: v.Leaf, Length: v.OldSize}
}

func (m *Message) TreeRequest() TreeRequest {
	return TreeRequest{Generation: m.Token, Size: m.Size, Leaf: m.Value, OldSize: m.Length}
}

// SignReply is the reply to SIGN, which identifies the signed tree.
type SignReply struct {
	Generation uint64
	Size       uint64
}

func (v SignReply) Operands() Operands { return Operands{Token: v.Generation, Size: v.Size} }

func (m *Message) SignReply() SignReply { return SignReply{Generation: m.Token, Size: m.Size} }

// RegChangeRequest is a REGCHANGE, which chooses the nodes that store registers.
type RegChangeRequest struct {
	Planned bool   // a node planned the change; otherwise a user chose it
	Epoch   uint64 // the directory's epoch if Planned; otherwise the registers' epoch, or 0 for any
}

func (v RegChangeRequest) Operands() Operands {
	return Operands{Value: oneIf(v.Planned), Size: v.Epoch}
}

func (m *Message) RegChangeRequest() RegChangeRequest {
	return RegChangeRequest{Planned: m.Value == 1, Epoch: m.Size}
}

// LiarsRequest is a REGLIARS, which concerns a node's evidence against Byzantine replicas of signed registers: section 22.
type LiarsRequest struct {
	Step uint64 // LiarsList, LiarsAccuse or LiarsForgive
	Node uint64 // with LiarsForgive; not validated
}

func (v LiarsRequest) Operands() Operands { return Operands{Value: v.Step, Size: v.Node} }

func (m *Message) LiarsRequest() LiarsRequest { return LiarsRequest{Step: m.Value, Node: m.Size} }

// MasterRequest is a MASTER, which makes a node the preferred leader of all companies that it owns.
type MasterRequest struct {
	Node  uint64 // not validated
	Clear bool   // clear the preference instead
}

func (v MasterRequest) Operands() Operands { return Operands{Value: v.Node, Size: oneIf(v.Clear)} }

func (m *Message) MasterRequest() MasterRequest {
	return MasterRequest{Node: m.Value, Clear: m.Size == 1}
}

// LogRequest is a LOG, which asks for the last Count operations.
type LogRequest struct {
	Count        uint64
	AllCompanies bool
	Details      bool // include tables, keys and times
	Raft         bool // return the replica's Raft state and log entries instead
}

func (v LogRequest) Operands() Operands {
	return Operands{
		Value:  v.Count,
		Size:   oneIf(v.AllCompanies),
		Length: oneIf(v.Details) | oneIf(v.Raft)<<1,
	}
}

func (m *Message) LogRequest() LogRequest {
	return LogRequest{
		Count:        m.Value,
		AllCompanies: m.Size == 1,
		Details:      m.Length&1 != 0,
		Raft:         m.Length&2 != 0,
	}
}

// PulseRequest is a PULSE: section 14.
type PulseRequest struct {
	After  uint64 // the latest event that the viewer has seen; 0 requests an immediate reply
	WaitMS uint64
}

func (v PulseRequest) Operands() Operands { return Operands{Value: v.After, Size: v.WaitMS} }

func (m *Message) PulseRequest() PulseRequest { return PulseRequest{After: m.Value, WaitMS: m.Size} }

// VerifyRequest is a VERIFY, which asks for the hashes of a replica's state: section 7. A part is a group of pages.
type VerifyRequest struct {
	Level  uint64 // VerifyRoot, VerifyParts, or VerifyPages plus the number of a part; these are declared below
	WaitMS uint64 // how long the owner may wait for the entry at Index
}

func (v VerifyRequest) Operands() Operands { return Operands{Size: v.Level, Value: v.WaitMS} }

func (m *Message) VerifyRequest() VerifyRequest { return VerifyRequest{Level: m.Size, WaitMS: m.Value} }

// PingRequest is a TEST.
type PingRequest struct {
	Echo        uint64 // any number, which the reply repeats
	AskShutdown bool   // ask whether the node is shutting down
}

func (v PingRequest) Operands() Operands { return Operands{Value: v.Echo, Size: oneIf(v.AskShutdown)} }

func (m *Message) PingRequest() PingRequest {
	return PingRequest{Echo: m.Value, AskShutdown: m.Size == 1}
}

// PingReply is the reply to TEST.
type PingReply struct {
	Echo         uint64
	ShuttingDown bool // only if the request asked
	Holding      bool // the company Held is under the injected fault `raft hold`
	Held         CompanyID
}

func (v PingReply) Operands() Operands {
	o := Operands{Value: v.Echo, Length: oneIf(v.ShuttingDown)}
	if v.Holding {
		o.Token = uint64(v.Held) + 1
	}
	return o
}

func (m *Message) PingReply() PingReply {
	v := PingReply{Echo: m.Value, ShuttingDown: m.Length == 1}
	if m.Token != 0 {
		v.Holding = true
		v.Held = CompanyID(m.Token - 1)
	}
	return v
}

// Levels of a [VerifyRequest].
const (
	VerifyRoot  = iota // only the root hash
	VerifyParts        // also the hash of each part
	VerifyPages        // the hashes of the pages of one part
)

// Steps of a [StoreRequest].
const (
	StoreManifest = iota // retain the snapshot whose root chunk is in Data
	StoreChunks          // add the chunks in Data to an upload
	StoreDiscard         // discard the upload
)

// StoreRequest is a STORE: section 15.
type StoreRequest struct {
	Step      uint64
	Token     uint64 // identifies the capture or the upload
	Sent      uint64 // with StoreChunks: the number of chunks sent before
	HasSource bool
	Source    NodeID // with StoreManifest: the node from which to fetch the snapshot's registers; not validated
}

func (v StoreRequest) Operands() Operands {
	o := Operands{Value: v.Step, Token: v.Token, Size: v.Sent}
	if v.HasSource {
		o.Length = uint64(v.Source) + 1 // 0 means no source
	}
	return o
}

func (m *Message) StoreRequest() StoreRequest {
	return StoreRequest{
		Step:      m.Value,
		Token:     m.Token,
		Sent:      m.Size,
		HasSource: m.Length != 0,
		Source:    NodeID(max(m.Length, 1) - 1), // 0 if there is no source
	}
}
