package client

import (
	"context"
	"testing"
	"time"

	"dmalloc/message"
)

// Ask reports a silent node as Unavailable, and passes refusals on.
func TestAsk(t *testing.T) {
	status := func(m *message.Message) *message.Message {
		a := m.Answer(message.Done, "")
		a.Data = message.JSON(message.NodeStatus{})
		return a
	}
	h, _ := open(t, map[message.NodeID]func(m *message.Message) *message.Message{0: status, 1: silent,
		2: func(m *message.Message) *message.Message { return m.Answer(message.Unsupported, "too old") }})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if a, err := h.Ask(ctx, 0, message.New(message.STATUS)); err != nil || len(a.Data) == 0 {
		t.Errorf("%v %v", a, err)
	}
	if _, err := h.Ask(ctx, 2, message.New(message.JOURNAL)); message.CodeOf(err) != message.Unsupported {
		t.Errorf("%v", err)
	}
	if _, err := h.Ask(ctx, 1, message.New(message.STATUS)); message.CodeOf(err) != message.Unavailable {
		t.Errorf("%v", err)
	}
}

// If the directory's log refuses a change as planned for another directory, the caller gets the error without retries.
func TestStaleDirectoryChangeIsNotRetried(t *testing.T) {
	h, _ := open(t, map[message.NodeID]func(m *message.Message) *message.Message{0: func(m *message.Message) *message.Message {
		a := m.Answer(message.Stale, "DIRECTORY6")
		a.Index = 7
		return a
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := h.RPC.Change(ctx, message.MOVE, message.Move{}); message.CodeOf(err) != message.Stale {
		t.Error(err)
	}
}
