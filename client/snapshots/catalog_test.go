package snapshots

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"dmalloc/internal/client/rpctest"
	"dmalloc/message"
)

// silentDirectory never answers a change.
type silentDirectory struct{}

func (silentDirectory) answer(ctx context.Context, _ message.NodeID, _ *message.Message) (*message.Message, error) {
	return rpctest.Silence(ctx)
}

type fakeNodes interface {
	answer(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error)
}

// clientOf returns a client of three nodes, and one company.
func clientOf(nodes fakeNodes) SnapshotClient {
	return New(rpctest.New(rpctest.Directory(), nodes.answer), Contents{})
}

// SNAPSHOTS5: even a caller without a deadline stops trying to list a snapshot.
func TestAddToListGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := clientOf(silentDirectory{}).addToList(t.Context(), message.KEEP, message.Snapshot{})
		if message.CodeOf(err) != message.Timeout || !strings.Contains(err.Error(), "`snap ls`") {
			t.Errorf("got %v, want a timeout that says how to learn the outcome", err)
		}
	})
}
