package mapped

import (
	"context"
	"slices"
	"testing"

	"dmalloc/message"
)

// savingBackend refuses to close a mapping that has unsaved units. It saves some of them during each attempt.
type savingBackend struct {
	Backend
	unsaved, perAttempt int
}

func (*savingBackend) Lookup(context.Context, message.Addr) (message.Allocation, error) {
	return message.Allocation{}, nil
}

func (*savingBackend) CompanyOf(context.Context, message.Addr) (message.CompanyID, error) {
	return 1, nil
}

func (b *savingBackend) Do(_ context.Context, _ message.CompanyID, m *message.Message) (*message.Message, error) {
	a := m.Answer(message.Done, "")
	if m.Op == message.MAPS {
		a.Data = message.JSON([]message.Mapping{{Address: base, Size: 1, Units: slices.Repeat([]message.Unit{{Loan: message.LentToWrite}}, b.unsaved)}})
	} else if b.unsaved -= b.perAttempt; b.unsaved > 0 {
		a.Status = message.Leased
	}
	return a, nil
}

func TestUnmapAndResizeWaitWhilePagesAreSaved(t *testing.T) {
	for perAttempt, want := range map[int]message.Code{1: message.Done, 0: message.Leased} {
		if err := New(&savingBackend{unsaved: 10, perAttempt: perAttempt}).Unmap(t.Context(), base); message.CodeOf(err) != want {
			t.Errorf("with %d units saved in each attempt: %v, want %v", perAttempt, err, want)
		}
		resizing := New(&savingBackend{unsaved: 10, perAttempt: perAttempt})
		if _, err := MapStep(t.Context(), resizing, &message.Mapping{Address: base}, message.MapChange, message.MapStep{}); message.CodeOf(err) != want {
			t.Errorf("a resize, with %d units saved in each attempt: %v, want %v", perAttempt, err, want)
		}
	}
}
