package transport

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"testing"

	"dmalloc/message"
)

// A one-way message gets no reply, and the receiver sends its own one-way messages over the same connection.
func TestTell(t *testing.T) {
	heard := make(chan *message.Message, 1)
	w := newNetwork(t, 2, edges(0, 1), func(c *Config) {
		c.Handle = func(ctx context.Context, from Peer, m *message.Message, reply func(*message.Message)) {
			echo(ctx, from, m, reply)
			heard <- m
		}
	})
	for from := range message.NodeID(2) {
		if err := w.nodes[from].Tell(1-from, request(7, "news")); err != nil {
			t.Fatal(err)
		}
		if m := receive(t, heard, "the news"); m.Source != from || m.Value != 7 {
			t.Errorf("heard %s", m)
		}
	}
	if w.nodes[1].link(0).dialers[classMessage].connected() {
		t.Error("node 1 has dialled a second connection")
	}
	for _, n := range w.nodes {
		if sent := stat(n, framesOut); sent != 1 {
			t.Errorf("node %s has sent %d frames", n.cfg.Self, sent)
		}
	}
}

func TestHungUp(t *testing.T) {
	batches, ended := make(chan struct{}, 1), make(chan message.NodeID, 2)
	w := newNetwork(t, 2, edges(0, 1), func(c *Config) {
		c.Raft = func(message.NodeID, uint64, []byte) { batches <- struct{}{} }
		c.RaftDisconnected = func(n message.NodeID) { ended <- n }
	})
	if err := w.nodes[0].SendRaft(1, 1, []byte("batch")); err != nil {
		t.Fatal(err)
	}
	receive(t, batches, "the batch")
	_ = w.nodes[0].Close()
	if n := receive(t, ended, "the end"); n != 0 {
		t.Errorf("node %s has hung up", n)
	}
}

func TestGrowReaderKeepsBufferedBytes(t *testing.T) {
	all := make([]byte, 5*initialBufferSize)
	for i := range all {
		all[i] = byte(i * 7 / 3)
	}
	for _, before := range []int{0, 1, initialBufferSize - 1, initialBufferSize, initialBufferSize + 1} {
		from := bytes.NewReader(all)
		r := bufio.NewReaderSize(from, initialBufferSize)
		if _, err := r.Discard(before); err != nil {
			t.Fatal(err)
		}
		if rest, err := io.ReadAll(growReader(r, from, nodeBufferSize)); err != nil || !bytes.Equal(rest, all[before:]) {
			t.Errorf("after %d bytes %d more came, %v", before, len(rest), err)
		}
	}
}
