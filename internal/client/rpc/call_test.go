package rpc_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpctest"
	"dmalloc/message"
)

// withoutMajority has three nodes and a directory without a leader. Node n knows epoch n+1, and node 2 is silent.
func withoutMajority(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	switch {
	case n == 2:
		return rpctest.Silence(ctx)
	case m.Op != message.DIRECTORY:
		return m.Answer(message.Taken, "taken"), nil
	case m.Value == message.DirectoryLinearizable:
		return m.Answer(message.NotLeader, ""), nil
	}
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(directoryAt(uint64(n) + 1))
	return a, nil
}

func directoryAt(epoch uint64) *message.Directory {
	d := rpctest.Directory()
	d.Epoch = epoch
	return d
}

func TestAskReturnsARefusalWithItsReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := rpctest.New(directoryAt(0), withoutMajority)
		if a, err := cl.Ask(t.Context(), 0, message.New(message.NAME)); a == nil || message.CodeOf(err) != message.Taken {
			t.Errorf("got %v, %v; want the refusal Taken with its reply", a, err)
		}
	})
}

func TestAskNodeReportsSilenceAsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		cl := rpctest.New(directoryAt(0), withoutMajority)
		if _, err := cl.AskNode(ctx, 2, message.New(message.STATUS)); message.CodeOf(err) != message.Unavailable {
			t.Errorf("got %v, want Unavailable", err)
		}
	})
}

func TestCurrentDirectoryWithoutAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if d := rpctest.New(directoryAt(0), withoutMajority).CurrentDirectory(t.Context()); d.Epoch != 2 {
			t.Errorf("CurrentDirectory has epoch %d, want 2, the newest of the nodes that answer", d.Epoch)
		}
	})
}
