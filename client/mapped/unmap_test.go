package mapped

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// savingCluster refuses to close a mapping that has unsaved units. It saves some of them during each attempt.
type savingCluster struct {
	unsaved, perAttempt int
}

func (b *savingCluster) answer(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
	a := m.Answer(message.Done, "")
	if m.Op == message.MAPS {
		a.Data = message.JSON([]message.Mapping{{Address: base, Size: 1, Units: slices.Repeat([]message.Unit{{Loan: message.LentToWrite}}, b.unsaved)}})
	} else if m.Op != message.MAP {
		return a, nil
	} else if b.unsaved -= b.perAttempt; b.unsaved > 0 {
		a.Status = message.Leased
	}
	return a, nil
}

func TestUnmapAndResizeWaitWhilePagesAreSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for perAttempt, want := range map[int]message.Code{1: message.Done, 0: message.Leased} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			if err := clientOf((&savingCluster{unsaved: 10, perAttempt: perAttempt}).answer).Unmap(ctx, base); message.CodeOf(err) != want {
				t.Errorf("with %d units saved in each attempt: %v, want %v", perAttempt, err, want)
			}
			resizing := clientOf((&savingCluster{unsaved: 10, perAttempt: perAttempt}).answer)
			if _, err := MapStep(ctx, resizing, &message.Mapping{Address: base}, message.MapChange, message.MapStep{}); message.CodeOf(err) != want {
				t.Errorf("a resize, with %d units saved in each attempt: %v, want %v", perAttempt, err, want)
			}
		}
	})
}
