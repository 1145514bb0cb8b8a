package mapped

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// savingCluster refuses to close a mapping that has unsaved units. It saves some of them during each attempt, which ends with a
// request for their number.
type savingCluster struct {
	unsaved, perAttempt int
}

func (c *savingCluster) answer(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
	a := m.Answer(message.Done, "")
	switch {
	case m.Op == message.MAPS:
		c.unsaved -= c.perAttempt
		a.Data = message.JSON([]message.Mapping{{Address: base, Size: 1, Units: slices.Repeat([]message.Unit{{Loan: message.LentToWrite}}, c.unsaved)}})
	case m.Op == message.MAP && c.unsaved > 0:
		a.Status = message.Leased
	}
	return a, nil
}

func TestUnmapAndResizeWaitWhilePagesAreSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := wait.WithStepTimeout(t.Context(), 5*time.Second)
		for perAttempt, want := range map[int]message.Code{1: message.Done, 0: message.Leased} {
			unmapping := clientOf((&savingCluster{unsaved: 10, perAttempt: perAttempt}).answer)
			if err := unmapping.Unmap(ctx, base); message.CodeOf(err) != want {
				t.Errorf("with %d units saved in each attempt: %v, want %v", perAttempt, err, want)
			}
			resizing := clientOf((&savingCluster{unsaved: 10, perAttempt: perAttempt}).answer)
			if _, err := MapStep(ctx, resizing, &message.Mapping{Address: base}, message.MapChange, message.MapStep{}); message.CodeOf(err) != want {
				t.Errorf("a resize, with %d units saved in each attempt: %v, want %v", perAttempt, err, want)
			}
		}
	})
}
