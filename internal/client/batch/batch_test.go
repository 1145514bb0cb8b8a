package batch

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/rpctest"
	"dmalloc/message"
)

// An element without a final outcome may still be applied, so the elements that must follow it are not sent.
func TestLaterRoundsWaitForAFinalOutcome(t *testing.T) {
	for code, sent := range map[message.Code]int32{message.Leased: 2, message.Timeout: 2, message.OutOfBounds: 4} {
		var singles atomic.Int32
		p := Plan[*rpc.Client]{Kind: message.WRITE, Errors: make([]error, 4),
			Element: func(int, *message.Element) (Target, error) { return Target{}, nil },
			Single: func(_ context.Context, _ *rpc.Client, i int) error {
				if singles.Add(1); i == 0 {
					return message.Errorf(code, "injected")
				}
				return nil
			},
		}
		err := p.Run(t.Context(), rpctest.New(rpctest.Directory(), nil), func() [][]int { return [][]int{{0, 2}, {1}, {3}} })
		want := []message.Code{code, code, message.Done, code}
		if sent == 4 {
			want[1], want[3] = message.Done, message.Done
		}
		if singles.Load() != sent || !slices.EqualFunc(p.Errors, want, func(err error, c message.Code) bool { return message.CodeOf(err) == c }) {
			t.Errorf("after %s, %d elements were sent, with the errors %v (%v)", code, singles.Load(), p.Errors, err)
		}
	}
}
