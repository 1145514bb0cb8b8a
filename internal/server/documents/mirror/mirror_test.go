package mirror

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"dmalloc/message"
)

// A run opens its copy at the first result of its feed, so a run after a failure cannot continue the feed of the one before.
func TestEachRunStartsANewFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const runs = 3
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		feeds, calls := 0, 0
		failing := func(context.Context) ([][]byte, bool, error) {
			calls++
			if calls == runs {
				cancel()
			}
			return nil, false, errors.New("injected failure")
		}
		Run(ctx, Config{
			Table: message.Table{Name: "notes", Pager: &message.Pager{Kind: "sim"}},
			Log:   slog.New(slog.DiscardHandler),
			NewFeed: func() Feed {
				feeds++
				return failing
			},
		})

		if feeds != runs {
			t.Errorf("%d runs started %d feeds, want %d", runs, feeds, runs)
		}
	})
}
