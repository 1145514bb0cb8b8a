package transport

import (
	"testing"
	"testing/synctest"

	"dmalloc/message"
)

// A directory without the address of the first node does not show that the seed is that node's own address.
func TestKeptSeedIsNotDirect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newForwarded(t, nil)
		f.client.link(0).peer.Store(&Peer{Address: "seed", seed: true}) // as after Enter

		f.client.SetDirectory(&message.Directory{Nodes: []message.Node{{ID: 0}}})
		if f.client.inside.Load() {
			t.Error("the client believes that it reaches nodes directly, want it to keep relying on the seed")
		}

		f.client.SetDirectory(&message.Directory{Nodes: []message.Node{{ID: 0, Address: "seed"}}})
		if !f.client.inside.Load() {
			t.Error("the client relies on the seed, want it to recognize the node's own address")
		}
	})
}
