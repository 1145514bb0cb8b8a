package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// KEYVIEWS3. A request for a view may be retried with the same token. If the first attempt replaced the second
// one's view, the export would have rows from after the table was unlocked.
func TestSlowRequestDoesNotReplaceView(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Companies(1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		h := c.Heap()
		testcluster.Must[message.Table](t)(h.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(`"text"`)}}))
		testcluster.Must[client.TableRow](t)(h.TablePut(ctx, "t", "key", []byte(`"before"`), client.AnyVersion))
		leader := *testcluster.Must[[]client.Company](t)(h.Companies(ctx))[1].Leader
		pin := func(step uint64, data []byte) <-chan *message.Message {
			m, reply := message.New(message.PIN), make(chan *message.Message, 1)
			m.Company, m.Token, m.Value, m.Data = 1, 7, step, data
			c.Nodes[leader].Handle(m, func(a *message.Message) { reply <- a })
			return reply
		}
		all := message.AppendItem(nil, &message.Item{Kind: message.CheckKeys, Key: []byte{0}, Last: bytes.Repeat([]byte{255}, 32), Data: make([]byte, 32)})

		c.Isolate(leader, true)
		slow := pin(message.PinOpen, all) // its ReadIndex is lost, and it waits for a timeout
		time.Sleep(5 * time.Millisecond)
		c.Isolate(leader, false)
		if a := <-pin(message.PinOpen, all); a.Status != message.Done {
			t.Fatal(a)
		}
		if a := <-slow; a.Status == message.Done {
			t.Errorf("the slow request has replaced the view: %v", a)
		}
		if a := <-pin(message.PinRead, nil); !bytes.Contains(a.Data, []byte("before")) {
			t.Errorf("the view has %q: %v", a.Data, a)
		}
	})
}

// KEYVIEWS2. An export waits for others that may still be reading, but not until their views expire.
func TestExportReplacesAnAbandonedView(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.New(t, 1).Heap(), t.Context()
		ok(h.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(`"text"`)}}))(t)
		for token := range uint64(4) {
			m := message.New(message.PIN)
			m.Company, m.Token, m.Value = 1, token, message.PinOpen
			m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKeys, Key: []byte{0}, Last: []byte{255}, Data: make([]byte, 32)})
			ok(h.Ask(ctx, 0, m))(t)
		}
		for _, want := range []message.Code{message.Busy, message.Done} {
			if _, err := h.ExportTable(ctx, "t", new(bytes.Buffer), client.ExportOptions{Timeout: 7 * time.Second}); message.CodeOf(err) != want {
				t.Errorf("the export returned %v, expected %s", err, want)
			}
		}
	})
}
