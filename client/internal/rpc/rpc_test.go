package rpc

import (
	"context"
	"testing"
	"time"

	"dmalloc/message"
)

// fakeCaller has three nodes and a directory without a majority. Node n knows epoch n+1, and node 2 is silent.
type fakeCaller struct {
	Caller
	cached *message.Directory
}

func directoryAt(epoch uint64) *message.Directory {
	return &message.Directory{Epoch: epoch, Nodes: []message.Node{{ID: 0}, {ID: 1}, {ID: 2}}}
}

func (f *fakeCaller) Directory() *message.Directory     { return f.cached }
func (f *fakeCaller) SetDirectory(d *message.Directory) { f.cached = d }

func (*fakeCaller) Decided(context.Context) (*message.Directory, error) {
	return nil, message.Errorf(message.Unavailable, "no majority")
}

func (*fakeCaller) Do(_ context.Context, _ message.CompanyID, m *message.Message) (*message.Message, error) {
	return m.Answer(message.Taken, "taken"), nil
}

func (*fakeCaller) Call(_ context.Context, n message.NodeID, m *message.Message, _ time.Duration) (*message.Message, error) {
	if n == 2 {
		return nil, ErrSilent
	}
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(directoryAt(uint64(n) + 1))
	return a, nil
}

func TestAskReturnsARefusalWithItsReply(t *testing.T) {
	if a, err := Ask(t.Context(), &fakeCaller{}, 1, message.New(message.NAME)); a == nil || message.CodeOf(err) != message.Taken {
		t.Errorf("got %v, %v", a, err)
	}
}

func TestAskNodeReportsSilenceAsUnavailable(t *testing.T) {
	if _, err := AskNode(t.Context(), &fakeCaller{}, 2, message.New(message.STATUS)); message.CodeOf(err) != message.Unavailable {
		t.Errorf("got %v", err)
	}
}

func TestCurrentDirectoryWithoutAMajority(t *testing.T) {
	if d := CurrentDirectory(t.Context(), &fakeCaller{cached: directoryAt(0)}); d.Epoch != 2 {
		t.Errorf("CurrentDirectory has epoch %d, want 2, the newest of the nodes that answer", d.Epoch)
	}
}
