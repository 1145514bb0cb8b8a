package client

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// An error names the injected faults and how to heal them. Only a read reports that nothing was read. A command that waits sends
// one notice, however many requests it makes.
func TestErrorSuggestsRemedy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leaderless := func(m *message.Message) *message.Message { return m.Answer(message.NotLeader, "") }
		h, _ := open(t, map[message.NodeID]func(m *message.Message) *message.Message{0: leaderless, 1: leaderless, 2: leaderless})
		faults := []Fault{{ID: 1, Kind: "partition", Fault: "partition 0|1|2"}}
		h = reopen(h, Config{Faults: func(context.Context) ([]Fault, error) { return faults, nil }})
		var mu sync.Mutex
		var said []string
		h.SetNotice(func(text string) {
			mu.Lock()
			defer mu.Unlock()
			said = append(said, text)
		})
		a := message.Addr(message.HeapBase + message.PageSize)
		try := func(f func(ctx context.Context) error) string {
			ctx, cancel := context.WithTimeout(t.Context(), 1200*time.Millisecond) // longer than an election
			defer cancel()
			err := f(ctx)
			if message.CodeOf(err) != message.Unavailable {
				t.Fatal(err)
			}
			return err.Error()
		}
		for name, text := range map[string]string{
			"read":   try(func(ctx context.Context) error { return h.ReadAt(ctx, make([]byte, 1), a) }),
			"write":  try(func(ctx context.Context) error { _, err := h.WriteAt(ctx, []byte("x"), a); return err }),
			"lookup": try(func(ctx context.Context) error { _, err := h.Lookup(ctx, a); return err }), // the first step of a long write
		} {
			if !strings.HasSuffix(text, "; injected faults: partition 0|1|2 (end with `heal`)") || strings.Contains(text, "nothing was read") != (name == "read") {
				t.Errorf("%s: %s", name, text)
			}
		}
		mu.Lock()
		if len(said) != 1 || !strings.Contains(said[0], "company 1") {
			t.Errorf("said %q", said)
		}
		mu.Unlock()
		faults = []Fault{{ID: 2, Kind: "slow", Fault: "slow 7 8 1s"}} // on other nodes
		if text := try(func(ctx context.Context) error { return h.ReadAt(ctx, make([]byte, 1), a) }); !strings.HasSuffix(text, "; try again, or run `status`") {
			t.Error(text)
		}
	})
}
