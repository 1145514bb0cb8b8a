package leadership

import (
	"context"
	"testing"
	"time"
)

// A master that keeps losing the leadership backs off.
func TestMasterTakeoverBackoff(t *testing.T) {
	now := time.Unix(1000, 0)
	var x takeoverBackoff
	asked := 0
	for range 60 * 2 {
		next, yes := x.next(now)
		if x = next; yes {
			asked++
		}
		now = now.Add(time.Second / 2)
	}
	if asked < 4 || asked > 8 {
		t.Errorf("asked %d times in a minute, want 4 to 8", asked)
	}
	if _, yes := x.next(now.Add(time.Hour)); !yes {
		t.Error("it never asks again")
	}
}

// The master's own request must not undo a user's transfer, whichever of them comes first.
func TestTransferStopsTheMastersRequest(t *testing.T) {
	var m Master
	pending, cancel := context.WithCancel(t.Context())
	defer cancel()
	other, cancelOther := context.WithCancel(t.Context())
	defer cancelOther()
	if !m.beginRequest(1, cancel) || !m.beginRequest(2, cancelOther) {
		t.Fatal("a request was refused before any transfer")
	}
	m.yield(1, 7)
	if pending.Err() == nil {
		t.Error("the transfer did not cancel the pending request")
	}
	if other.Err() != nil {
		t.Error("the transfer cancelled the request for another company")
	}
	if m.beginRequest(1, cancel) {
		t.Error("a request was allowed after the transfer")
	}
	if m.HasYielded(1, true, 8) || !m.beginRequest(1, cancel) {
		t.Error("requests are still refused after the master has led again")
	}
}
