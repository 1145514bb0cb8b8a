package owner

import (
	"testing"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// After a restore, a read can come before the first entry of the new log.
func TestInitialStateHasDeadlines(t *testing.T) {
	state := NewHeap(company.Config{ID: 1, Capacity: 1 << 20})
	put, get := message.New(message.CHANGE), message.New(message.GET)
	get.Data = []byte("a table's ID and a key")
	put.Data = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: get.Data, Value: 1, Data: []byte("x"), TTL: 1})
	var applied company.Applied
	if state.ApplyTo(&applied, 1, &message.Batch{Now: 1, Messages: []*message.Message{put}}); state.NextDeadline() == 0 {
		t.Fatal(applied.Results)
	}
	r := newReplica(emptyHost(Config{Now: time.Now}), Assignment{Company: 1}, &machine{state: state})
	if a, _ := r.readNow(get); a != nil {
		t.Errorf("the expired key was read: %v", a)
	}
}
