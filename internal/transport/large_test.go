package transport

import (
	"encoding/binary"
	"testing"
	"time"

	"dmalloc/message"
)

func changeOfSize(size int) *message.Message {
	m := message.New(message.CHANGE)
	m.Data = make([]byte, size)
	return m
}

// codeOfCall returns the status of the reply to m, or the code of the error.
func codeOfCall(t *testing.T, client *Transport, to message.NodeID, m *message.Message) message.Code {
	result := make(chan message.Code, 1)
	client.Ask(to, m, Funcs(nil, func(a *message.Message, err error) {
		if err != nil {
			result <- message.CodeOf(err)
		} else {
			result <- a.Status
		}
	}), 0)
	return receive(t, result, "a reply")
}

// TRANSPORT19. Node 0 serves the requests itself, or relays them to node 1.
func TestLargeRequestsShareABudget(t *testing.T) {
	const large = maxOrdinaryFrame + 1
	for _, to := range []message.NodeID{0, 1} {
		var held heldRequests
		w := newNetwork(t, 2, nil, func(cfg *Config) { cfg.Handle = held.handle })
		first, second := w.client(t, 0), w.client(t, 0)
		for _, client := range []*Transport{first, second} {
			client.SetTopology(2, []message.Edge{{A: 0, B: 1}})
		}
		others := w.nodes[0].claimLarge(largeBudget - large - 1000) // leaves space for one

		first.Ask(to, changeOfSize(large), Funcs(nil, func(*message.Message, error) {}), 0)
		eventually(t, "the first large request arrives", func() bool { return held.count() == 1 })
		if got := codeOfCall(t, second, to, changeOfSize(large)); got != message.Busy {
			t.Errorf("a second large request for node %s got %s, want Busy", to, got)
		}

		second.Ask(to, changeOfSize(message.MaxTxBytes), Funcs(nil, func(*message.Message, error) {}), 0)
		eventually(t, "a request of the guaranteed size arrives", func() bool { return held.count() == 2 })

		held.mu.Lock()
		held.held[0]()
		held.mu.Unlock()
		others.release()
		eventually(t, "the reply frees the budget", func() bool { return w.nodes[0].largeBytes.Load() == 0 })
	}
}

func TestStalledLargeRequestLosesItsClaim(t *testing.T) {
	w := newNetwork(t, 1, nil, func(cfg *Config) { cfg.Limits.WriteTimeout = 100 * time.Millisecond })
	client := dialRaw(t, w.peers[0].Address)
	client.handshake(clientHello())
	client.send(binary.LittleEndian.AppendUint32(nil, maxMessageFrame))

	node := w.nodes[0]
	eventually(t, "the connection is closed", func() bool { return stat(node, slowClosed) == 1 })
	eventually(t, "the budget is free", func() bool { return node.largeBytes.Load() == 0 })
}
