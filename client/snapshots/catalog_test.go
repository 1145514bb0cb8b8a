package snapshots

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"dmalloc/message"
)

// silentDirectory never answers a change.
type silentDirectory struct{ Backend }

func (silentDirectory) Commit(ctx context.Context, _ *message.Message) error {
	<-ctx.Done()
	return ctx.Err()
}

// SNAPSHOTS5: even a caller without a deadline stops trying to list a snapshot.
func TestAddToListGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := New(silentDirectory{}).addToList(t.Context(), message.KEEP, message.Snapshot{})
		if message.CodeOf(err) != message.Timeout || !strings.Contains(err.Error(), "`snap ls`") {
			t.Errorf("got %v, want a timeout that says how to learn the outcome", err)
		}
	})
}
