package transport

import (
	"bytes"
	"context"
	"net"
	"slices"
	"testing"

	"dmalloc/message"
)

// controlFrame returns the encoding of a client's frame that concerns only its connection.
func controlFrame(k kind, id uint64, payload []byte) []byte {
	return (&frame{kind: k, src: message.NoNode, dst: message.NoNode, id: id, payload: payload}).append(nil)
}

// readStream has a node read the bytes from a paced client, and returns the data of the requests that it has handled.
func readStream(t *testing.T, stream []byte) (handled [][]byte) {
	handle := func(ctx context.Context, from Peer, m *message.Message, reply func(*message.Message)) {
		handled = append(handled, m.Data)
		echo(ctx, from, m, reply)
	}
	node := start(t, Config{Self: 0, Cluster: testCluster, Handle: handle})

	near, far := net.Pipe()
	defer near.Close()
	go func() {
		_, _ = far.Write(append(controlFrame(kindPing, 0, nil), stream...))
		_ = far.Close()
	}()
	c := node.newAccepted(near, clientHello(), credentials{access: message.Admin})
	c.ctx = t.Context()
	c.close(c.read())

	if held := node.replies.used.Load(); held != 0 {
		t.Errorf("the node still counts %d bytes of replies, want 0", held)
	}
	return handled
}

// Any bytes are safe to read, and as the data of a request they arrive the same in parts of any size.
func FuzzParts(f *testing.F) {
	f.Add([]byte("abc"), uint16(1))
	f.Add(controlFrame(kindPart, 1, []byte{200, 0, 0, 0, byte(kindRequest)}), uint16(7))
	f.Add(slices.Concat(controlFrame(kindPart, 5, []byte{30}), controlFrame(kindPart, 0, nil), controlFrame(kindPong, 0, nil)), uint16(500))
	f.Fuzz(func(t *testing.T, data []byte, partSize uint16) {
		readStream(t, data)

		payload, err := request(1, string(data)).Append(nil)
		if err != nil {
			t.Skip("the data is too long for a request")
		}
		whole := (&frame{kind: kindRequest, src: message.NoNode, dst: 0, id: 1, payload: payload}).append(nil)

		// A copy that is abandoned after its first byte goes before the one that counts.
		stream := slices.Concat(controlFrame(kindPart, uint64(len(whole)-1), whole[:1]), controlFrame(kindPart, 0, nil))
		left := len(whole)
		for part := range slices.Chunk(whole, 1+int(partSize)) {
			left -= len(part)
			stream = append(stream, controlFrame(kindPing, 0, nil)...)
			stream = append(stream, controlFrame(kindPart, uint64(left), part)...)
		}
		if got := readStream(t, stream); len(got) != 1 || !bytes.Equal(got[0], data) {
			t.Errorf("the node handled %q, want one request with %q", got, data)
		}
	})
}
