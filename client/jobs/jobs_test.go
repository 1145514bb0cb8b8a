package jobs

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"testing"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/rpctest"
	"dmalloc/message"
)

func TestPieceAddressesAreStable(t *testing.T) {
	if got := pieceRegister(sha256.Sum256([]byte("module")), 7, 1).Address; got != 0xada63f02afa6eb9b {
		t.Errorf("got %#x; stored modules could no longer be read", got)
	}
}

// Node 0 fails while it runs the job. The job may move to node 1 only if it has not been allowed to write.
func TestRunJobRetriesOnlyBeforeTheFirstWrite(t *testing.T) {
	for _, c := range []struct {
		writes bool
		want   message.Code
		asked  []message.NodeID
	}{{false, message.Done, []message.NodeID{0, 1}}, {true, message.Unavailable, []message.NodeID{0, 0}}} {
		var mu sync.Mutex
		var asked []message.NodeID
		d := &message.Directory{Nodes: []message.Node{{ID: 0}, {ID: 1}}, Companies: make([]message.Company, 1)}
		cl := rpctest.New(d, rpctest.Serving(d, func(_ context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
			mu.Lock()
			defer mu.Unlock()
			asked = append(asked, n)
			a := m.Answer(message.Done, "")
			switch {
			case n == 1:
				a.Data = []byte("{}")
			case c.writes && m.Token == 0:
				a.Flags, a.Final, a.Token = message.AskFirst, n, 9
			default:
				return nil, rpc.ErrSilent
			}
			return a, nil
		}))
		if _, err := (JobClient{rpc: cl}).RunJob(t.Context(), message.JobRequest{Job: "j"}); message.CodeOf(err) != c.want || !slices.Equal(asked, c.asked) {
			t.Errorf("writes %v: asked nodes %v and returned %v", c.writes, asked, err)
		}
	}
}
