package client

import (
	"testing"

	"dmalloc/message"
)

// With Config.Confirm, every read has the flag Confirm, and no other request has it.
func TestConfirmFlagsOnlyReads(t *testing.T) {
	for _, confirm := range []bool{false, true} {
		reads := 0
		node := func(m *message.Message) *message.Message {
			if asks := m.Flags&message.Confirm != 0; asks != (confirm && m.Op == message.READ) {
				t.Errorf("confirm %v: %s has the flags %b", confirm, m, m.Flags)
			}
			a := serve(m)
			if m.Op == message.READ {
				reads++
				a.Data = make([]byte, m.Size)
			}
			return a
		}
		h, _ := open(t, map[message.NodeID]func(*message.Message) *message.Message{0: node, 1: node, 2: node})
		h.RPC.Config.Confirm = confirm
		const at = message.HeapBase + message.PageSize
		for range 2 { // the second round uses recycled messages
			if err := h.ReadAt(t.Context(), make([]byte, 16), at); err != nil {
				t.Fatal(err)
			}
			if _, err := h.WriteAt(t.Context(), []byte("x"), at); err != nil {
				t.Fatal(err)
			}
			if _, err := h.FetchAdd(t.Context(), at, 1); err != nil {
				t.Fatal(err)
			}
		}
		if reads != 2 {
			t.Errorf("got %d reads", reads)
		}
	}
}
