package message

import (
	"reflect"
	"testing"
)

// pinView checks that v encodes as want and back without allocating, and that the zero view is the zero message.
func pinView[V interface {
	View
	comparable
}](t *testing.T, decode func(*Message) V, v V, want Message) {
	t.Helper()
	m := &Message{Size: 99, Value: 99, Token: 99, Length: 99}
	var got, zero V
	allocations := testing.AllocsPerRun(10, func() {
		Set(m, v)
		got = decode(&want)
	})
	if !m.Equal(&want) || got != v || allocations != 0 {
		t.Errorf("%#v encodes as %+v and decodes as %+v, with %v allocations", v, v.Operands(), got, allocations)
	}
	if zero.Operands() != (Operands{}) || decode(new(Message)) != zero {
		t.Errorf("the zero %T is not the zero message", v)
	}
}

// These mappings are part of the wire format and of stored replies, so they must never change.
func TestViews(t *testing.T) {
	pinView(t, (*Message).AllocReply, AllocReply{Size: 2, Largest: 3, Tag: 4}, Message{Size: 2, Value: 3, Token: 4})
	pinView(t, (*Message).AllocatedReply, AllocatedReply{Size: 2, Serial: 3, Tag: 4}, Message{Size: 2, Value: 3, Token: 4})
	pinView(t, (*Message).ReserveRequest, ReserveRequest{Size: 4, Home: 3, Acks: 2, Spare: 5}, Message{Size: 4, Value: 3, Length: 2, Token: 5})
	pinView(t, (*Message).BusyReply, BusyReply{Overloaded: true}, Message{Size: 1})
	pinView(t, (*Message).CommitRequest, CommitRequest{Size: 4, HomeSize: 3, Acks: 2}, Message{Size: 4, Value: 3, Length: 2})
	pinView(t, (*Message).CASRequest, CASRequest{Old: 2, New: 3}, Message{Size: 2, Value: 3})
	pinView(t, (*Message).WordReply, WordReply{Old: 2, Changed: true}, Message{Value: 2, Size: 1})
	pinView(t, (*Message).RunRequest, RunRequest{Session: 2, BlockSize: 3, Count: 4}, Message{Value: 2, Size: 3, Length: 4})
	pinView(t, (*Message).RunReply, RunReply{Run: 2, Count: 3, Allocated: 4, End: 5}, Message{Token: 2, Size: 3, Value: 4, Length: 5})
	pinView(t, (*Message).ClaimRequest, ClaimRequest{Session: 2, Run: 3, Allocated: 4, End: 5}, Message{Value: 2, Token: 3, Size: 4, Length: 5})
	pinView(t, (*Message).SettleAllRequest, SettleAllRequest{Session: 2, Counted: true}, Message{Value: 2, Length: 1})
	pinView(t, (*Message).FreeRequest, FreeRequest{Session: 2, Run: 3, Allocated: 4}, Message{Value: 2, Length: 3, Size: 4})
	pinView(t, (*Message).MapRequest, MapRequest{Step: 2, Token: 3, Epoch: 4, Offset: 5}, Message{Value: 2, Token: 3, Length: 4, Size: 5})
	pinView(t, (*Message).MapReply, MapReply{Size: 2, Token: 3, Epoch: 4, Home: 5}, Message{Size: 2, Token: 3, Length: 4, Value: 5})
	pinView(t, (*Message).NameStep, NameStep{Step: 2, Tag: 3, Generation: 4}, Message{Value: 2, Token: 3, Length: 4})
	pinView(t, (*Message).DirectoryReply, DirectoryReply{Generations: 2, Known: 3}, Message{Token: 2, Length: 3})
	pinView(t, (*Message).NamesReply, NamesReply{Generations: 2, Reindexing: true}, Message{Token: 2, Length: 1})
	pinView(t, (*Message).PrepareReply, PrepareReply{Prepared: true, Acks: 3}, Message{Value: 1, Length: 3})
	pinView(t, (*Message).OutcomeReply, OutcomeReply{Committed: true, Size: 3, Tag: 4}, Message{Value: 1, Size: 3, Token: 4})
	pinView(t, (*Message).LookReply, LookReply{State: TxnEnded}, Message{Value: 2})
	pinView(t, (*Message).LookReply, LookReply{State: TxnCommitted}, Message{Value: 1})
	pinView(t, (*Message).CheckFailure, CheckFailure{Check: 2, Size: 3}, Message{Value: 2, Size: 3})
	pinView(t, (*Message).LockConflict, LockConflict{Home: 2}, Message{Value: 2})
	pinView(t, (*Message).PinReadReply, PinReadReply{RowBytes: 2, More: true}, Message{Size: 2, Length: 1})
	pinView(t, (*Message).IncrementReply, IncrementReply{Version: 2, Sum: -1, LeftMS: 3}, Message{Value: 1, Length: 2, Size: 1<<64 - 1, Token: 3})
	pinView(t, (*Message).LockRequest, LockRequest{DelayMS: 2}, Message{Length: 2})
	pinView(t, (*Message).DropKeysReply, DropKeysReply{Deleted: 2, Left: 3}, Message{Value: 2, Size: 3})
	pinView(t, (*Message).RefreshReply, RefreshReply{Examined: 2, Newest: 3, Live: true}, Message{Value: 2, Length: 3, Token: 1})
	pinView(t, (*Message).FeedRequest, FeedRequest{Kind: 2, Cursor: 3, WaitMS: 4}, Message{Length: 2, Value: 3, Size: 4})
	pinView(t, (*Message).FeedReply, FeedReply{Cursor: 2, Gap: true, NowMS: 4}, Message{Value: 2, Length: 1, Token: 4})
	pinView(t, (*Message).PageOutRequest, PageOutRequest{Reserve: 2, Written: 3}, Message{Size: 2, Token: 3})
	pinView(t, (*Message).PageOutReply, PageOutReply{After: 2, Last: 3}, Message{Value: 2, Length: 3})
	pinView(t, (*Message).OutboundRequest, OutboundRequest{MaxKeys: 2, MaxBytes: 3}, Message{Value: 2, Size: 3})
	pinView(t, (*Message).OutboundReply, OutboundReply{Keys: 2, Bytes: 3, Newest: 4}, Message{Value: 2, Size: 3, Length: 4})
	pinView(t, (*Message).RecordRequest, RecordRequest{Step: 2, Subject: 3, Generation: 4}, Message{Value: 2, Size: 3, Length: 4})
	pinView(t, (*Message).RecordReply, RecordReply{Absent: true}, Message{Length: 1})
	pinView(t, (*Message).SnapReply, SnapReply{Step: 2, Token: 3, Prepared: 4}, Message{Value: 2, Token: 3, Length: 4})
	pinView(t, (*Message).TreeRequest, TreeRequest{Generation: 2, Size: 3, Leaf: 4, OldSize: 5}, Message{Token: 2, Size: 3, Value: 4, Length: 5})
	pinView(t, (*Message).SignReply, SignReply{Generation: 2, Size: 3}, Message{Token: 2, Size: 3})
	pinView(t, (*Message).RegChangeRequest, RegChangeRequest{Planned: true, Epoch: 3}, Message{Value: 1, Size: 3})
	pinView(t, (*Message).LiarsRequest, LiarsRequest{Step: 2, Node: 3}, Message{Value: 2, Size: 3})
	pinView(t, (*Message).MasterRequest, MasterRequest{Node: 2, Clear: true}, Message{Value: 2, Size: 1})
	pinView(t, (*Message).LogRequest, LogRequest{Count: 2, AllCompanies: true, Details: true, Raft: true}, Message{Value: 2, Size: 1, Length: 3})
	pinView(t, (*Message).PulseRequest, PulseRequest{After: 2, WaitMS: 3}, Message{Value: 2, Size: 3})
	pinView(t, (*Message).VerifyRequest, VerifyRequest{Level: VerifyPages, WaitMS: 3}, Message{Size: 2, Value: 3})
	pinView(t, (*Message).FingerprintRequest, FingerprintRequest{Replica: 2, Mark: true, Sum: 3}, Message{Value: 2, Size: 1, Token: 3})
	pinView(t, (*Message).FingerprintReply, FingerprintReply{Sum: 2, Copied: true, Source: 3}, Message{Token: 2, Length: 1, Value: 3})
	pinView(t, (*Message).FingerprintReply, FingerprintReply{Reloaded: true}, Message{Size: 1})
	pinView(t, (*Message).PingRequest, PingRequest{Echo: 2, AskShutdown: true}, Message{Value: 2, Size: 1})
	pinView(t, (*Message).PingReply, PingReply{Echo: 2, ShuttingDown: true}, Message{Value: 2, Length: 1})
	pinView(t, (*Message).PingReply, PingReply{Holding: true, Held: 0}, Message{Token: 1})
	pinView(t, (*Message).GetReply, GetReply{Version: 2, Type: 3, Size: 4, LeftMS: 1}, Message{Length: 2, Value: 3, Size: 4, Token: 2})
	pinView(t, (*Message).GetReply, GetReply{Newest: 2, Live: true}, Message{Value: 2, Token: 1})
	pinView(t, (*Message).ScanPage, ScanPage{Mode: ScanValues, More: true, Count: 2, RowBytes: 3, NowMS: 4}, Message{Length: 5, Value: 2, Size: 3, Token: 4})
	pinView(t, (*Message).ChangeReply, ChangeReply{Applied: true, Version: 2, HasHash: true, Hash: 3}, Message{Value: 1, Length: 2, Size: 1<<32 | 3})
	pinView(t, (*Message).StoreRequest, StoreRequest{Step: StoreChunks, Token: 2, Sent: 3}, Message{Value: 1, Token: 2, Size: 3})
	pinView(t, (*Message).StoreRequest, StoreRequest{Step: StoreManifest, HasSource: true, Source: 0}, Message{Length: 1})
}

func TestBlockViews(t *testing.T) {
	if v, b := (RunCount{Run: 2, Allocated: 3}), (Block{Address: 2, Size: 3}); b.RunCount() != v || !reflect.DeepEqual(v.Block(), b) {
		t.Errorf("%+v encodes as %+v and decodes as %+v", v, v.Block(), b.RunCount())
	}
	if v, b := (AppliedRange{First: 2, Count: 3, Result: 4}), (Block{Behind: 2, Size: 3, Address: 4}); b.AppliedRange() != v || !reflect.DeepEqual(v.Block(), b) {
		t.Errorf("%+v encodes as %+v and decodes as %+v", v, v.Block(), b.AppliedRange())
	}
}

func TestAccessors(t *testing.T) {
	var m Message
	if _, ok := m.Leaf(); ok {
		t.Error("the zero message has a leaf")
	}
	m.SetAcks(AcksAll)
	m.SetReadCounts(3, 4)
	m.SetReplica(5, 6)
	one, two := m.ReadCounts()
	if !m.Equal(&Message{Length: 2, Seq: 3, Low: 4, Term: 5, Index: 6}) || m.Acks() != AcksAll || one != 3 || two != 4 || m.RegisterEpoch() != 5 || m.Incarnation() != 6 {
		t.Errorf("got %#v", m)
	}
	if leaf, ok := m.Leaf(); !ok || leaf != 3 {
		t.Errorf("low 4 is leaf %d, %t", leaf, ok)
	}
	if m.SetFence(7); m.Term != 7 || m.Fence() != 7 {
		t.Errorf("fence 7 encodes as term %d and decodes as %d", m.Term, m.Fence())
	}
	if m.Length = 256; m.Acks().Valid() {
		t.Error("length 256 wraps around to a valid setting")
	}
}
