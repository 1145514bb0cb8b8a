package transport

import (
	"bufio"
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"dmalloc/message"
)

// probedClient is a released client, which states no format in its hello.
type probedClient struct {
	rawConn
	frames *bufio.Reader
}

// dialProbed connects to node 0, and reads the probe without answering it.
func dialProbed(t *testing.T, w *network) probedClient {
	t.Helper()
	s := dialRaw(t, w.peers[0].Address)
	h := clientHello()
	h.incarnation = 0
	h.to = 0
	s.handshake(h)

	c := probedClient{s, bufio.NewReader(s)}
	probe, err := message.Decode(c.next().payload)
	if err != nil || probe.Op != message.FORMAT || probe.Caller == message.AnyCaller {
		t.Fatalf("the first frame is %v (error %v), want FORMAT with a caller", probe, err)
	}
	return c
}

func (c probedClient) next() frame {
	c.t.Helper()
	f, err := readFrame(c.frames, maxMessageFrame, false)
	if err != nil {
		c.t.Fatal(err)
	}
	return f
}

func encodeClientFrame(t testing.TB, k kind, id uint64, to message.NodeID, m *message.Message) []byte {
	t.Helper()
	payload, err := m.Append(nil)
	if err != nil {
		t.Fatal(err)
	}
	f := frame{kind: k, src: message.NoNode, dst: to, id: id, payload: payload}
	return f.append(nil)
}

func (c probedClient) ask(id uint64, to message.NodeID, data string) {
	c.t.Helper()
	c.send(encodeClientFrame(c.t, kindRequest, id, to, request(id, data)))
}

func (c probedClient) answerProbe(code message.Code) {
	c.t.Helper()
	c.send(encodeClientFrame(c.t, kindReply, probeID, 0, message.New(message.FORMAT).Answer(code, "no")))
}

// TRANSPORT20
func TestOldClientIsRefusedFromItsFirstRequest(t *testing.T) {
	var handled atomic.Int32
	w := newNetwork(t, 2, nil, func(c *Config) {
		c.Handle = func(context.Context, Peer, *message.Message, func(*message.Message)) { handled.Add(1) }
	})
	c := dialProbed(t, w)
	c.ask(1, 0, "before the answer")
	c.ask(2, 1, "for another node")
	c.answerProbe(message.InvalidArgument)
	c.ask(3, 0, "after the answer")

	for i, want := range []kind{kindReply, kindRelayFailed, kindReply} {
		f := c.next()
		if f.id != uint64(i+1) || f.kind != want || !strings.Contains(string(f.payload), "rebuild the program") {
			t.Errorf("request %d got the frame %d of kind %d with %q, want a refusal of kind %d", i+1, f.id, f.kind, f.payload, want)
		}
	}
	if n := handled.Load(); n != 0 {
		t.Errorf("%d requests were handled, want none", n)
	}
}

func TestRequestsOfThePreviousReleaseAreServedInOrder(t *testing.T) {
	c := dialProbed(t, newNetwork(t, 1, nil, nil))
	const held = 100 // more than the reader's buffer takes
	text := func(id uint64) string { return strings.Repeat(string(rune('0'+id%64)), 50) }
	for id := uint64(1); id <= held; id++ {
		c.ask(id, 0, text(id))
	}
	c.answerProbe(message.Unsupported)
	c.ask(held+1, 0, text(held+1))

	for id := uint64(1); id <= held+1; id++ {
		f := c.next()
		a, err := message.Decode(f.payload)
		if err != nil || f.id != id || a.Status != message.Done || string(a.Data) != text(id) {
			t.Fatalf("reply %d is frame %d with %v (error %v), want the echo of %q", id, f.id, a, err, text(id))
		}
	}
}

// A client that reaches a node through a seed reads the reply to its ping before it can answer anything.
func TestProbeWaitsForTheRequestAfterAPing(t *testing.T) {
	s := dialRaw(t, newNetwork(t, 2, nil, nil).peers[0].Address)
	h := clientHello()
	h.incarnation = 0
	s.handshake(h)
	c := probedClient{s, bufio.NewReader(s)}

	c.ask(0, 1, "")
	if f := c.next(); f.kind != kindReply {
		t.Fatalf("the ping got a frame of kind %d, want a reply", f.kind)
	}
	c.ask(7, 0, "")
	if f := c.next(); f.kind != kindRequest || f.id != probeID {
		t.Errorf("the first request got frame %d of kind %d, want the probe", f.id, f.kind)
	}
}

func TestHeldRequestsAreBounded(t *testing.T) {
	c := dialProbed(t, newNetwork(t, 1, nil, func(c *Config) { c.Limits.Messages = 4 * heldFrameCost }))
	var burst []byte
	for id := range uint64(10) {
		burst = append(burst, encodeClientFrame(t, kindRequest, id+1, 0, request(id, ""))...)
	}
	c.send(burst)
	c.expectClosed()
}
