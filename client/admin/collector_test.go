package admin_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// The first picture has the past events. A watch delivers each later event promptly and once.
func TestPictureIncludesEvents(t *testing.T) {
	elections := message.JSON([]message.Tenure{{Company: 1, Term: 1, Leader: 2, FromMS: 10, ToMS: 900}, {Company: 1, Term: 2, Leader: 0, FromMS: 1310, GapMS: 410}})
	old := healthyNode(0, threeNodes())
	nodes := fakeNodes{0: func(m *message.Message) *message.Message {
		a := old(m)
		if m.Op == message.ELECTIONS {
			a = m.Answer(message.Done, "")
			a.Data = elections
		}
		return a
	}}
	two, later := message.NodeID(2), make(chan struct{})
	chronicle := func(ctx context.Context, after uint64, wait time.Duration) ([]client.LauncherEvent, error) {
		all := []client.LauncherEvent{{Number: 1, AtMS: 900, What: message.NodeKilled, Node: &two}, {Number: 2, AtMS: 2000, What: message.FaultBegan, Text: "slow 0 1 5ms"}}
		if after == 0 {
			return all[:1], nil
		}
		select {
		case <-later:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if after == 1 {
			return all[1:], nil
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	h, _ := openWith(t, nodes, client.Config{Chronicle: chronicle})
	words := func(s client.Picture) string {
		var all []string
		for _, e := range s.Events {
			all = append(all, e.Text)
		}
		return strings.Join(all, "; ")
	}
	const past = "node 2 killed; company 1: node 0 elected leader in term 2, after 0.41 s without a leader"
	s, err := h.Picture(t.Context())
	if err != nil || words(s) != past {
		t.Errorf("%s, %v; want %s", words(s), err, past)
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_ = h.WatchPicture(ctx, func(s client.Picture) {
		switch words(s) {
		case past:
			select {
			case <-later:
			default:
				close(later)
			}
		case past + "; slow 0 1 5ms":
			cancel()
		}
	})
	if ctx.Err() != context.Canceled {
		t.Error("the fault was never told")
	}
}
