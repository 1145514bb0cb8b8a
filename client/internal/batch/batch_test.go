package batch

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"dmalloc/client/internal/idempotency"
	"dmalloc/message"
)

type unkeyedCaller struct{ idempotency.Caller }

func (unkeyedCaller) Key() *idempotency.Key         { return nil }
func (unkeyedCaller) Directory() *message.Directory { return new(message.Directory) }

// An element without a final outcome may still be applied, so the elements that must follow it are not sent.
func TestLaterRoundsWaitForAFinalOutcome(t *testing.T) {
	for code, sent := range map[message.Code]int32{message.Leased: 2, message.Timeout: 2, message.OutOfBounds: 4} {
		var singles atomic.Int32
		p := Plan[unkeyedCaller]{Kind: message.WRITE, Errors: make([]error, 4),
			Element: func(int, *message.Element) (Target, error) { return Target{}, nil },
			Single: func(_ context.Context, _ unkeyedCaller, i int) error {
				if singles.Add(1); i == 0 {
					return message.Errorf(code, "injected")
				}
				return nil
			},
		}
		err := p.Run(t.Context(), unkeyedCaller{}, func() [][]int { return [][]int{{0, 2}, {1}, {3}} })
		want := []message.Code{code, code, message.Done, code}
		if sent == 4 {
			want[1], want[3] = message.Done, message.Done
		}
		if singles.Load() != sent || !slices.EqualFunc(p.Errors, want, func(err error, c message.Code) bool { return message.CodeOf(err) == c }) {
			t.Errorf("after %s, %d elements were sent, with the errors %v (%v)", code, singles.Load(), p.Errors, err)
		}
	}
}
