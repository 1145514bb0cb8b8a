package member

import (
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"dmalloc/internal/sys/coalesce"
	"dmalloc/message"
)

var errClosed = errors.New("the failure detector is closed")

// network implements memberlist's transport interface on top of a Transport. memberlist uses packets for probes and gossip, and
// streams for exchanging whole tables.
//
// The Transport carries only frames, which are single packets with the header that doc.go describes. A packet of memberlist is
// one frame. A stream is one request and one response, each split into frames. The exchange is tracked in three maps:
//
//	the node that asks     DialAddressTimeout adds the stream to dialed, where receiveResponse collects the parts of the response
//	the node that answers  assemble collects the parts of the request in arriving; serve then adds a stream to serving
type network struct {
	self       message.NodeID
	cluster    uint32 // the checksum of the cluster's name, which every frame carries
	carrier    Transport
	known      func(message.NodeID) bool // reports whether a node is in the directory
	far        func(message.NodeID) bool // Config.Far
	onGossip   func()                    // called when a packet with gossip is sent or received
	quietUntil atomic.Int64              // end of Config.StartupGrace, by coalesce.Now; only streams are sent before it
	packets    chan *memberlist.Packet   // received packets, for memberlist to read
	streams    chan net.Conn             // complete requests, for memberlist to serve
	done       chan struct{}             // closed by Shutdown
	counts     counts
	unanswered [message.MaxNodes]atomic.Uint32 // by node: direct probes since the last frame from it

	// happensBefore is incremented on every send and receive. memberlist reads a request's state without a lock when the response
	// arrives. The round trip through another node orders the two, but only this atomic makes that order visible to Go.
	happensBefore atomic.Uint64

	mu          sync.Mutex // guards what follows
	closed      bool
	dialed      map[uint64]*dialed             // our requests that await a response
	arriving    map[requestKey]*partialRequest // incoming requests with parts still missing
	serving     map[*stream]struct{}           // incoming requests that memberlist is serving
	windowStart time.Time                      // start of the one-second window for indirects
	indirects   int                            // indirect probes requested since windowStart
}

// dialed is a request of this node, with the parts of its response that have arrived.
type dialed struct {
	stream *stream
	assembly
}

type requestKey struct {
	peer   message.NodeID
	stream uint64
}

type partialRequest struct {
	since time.Time
	assembly
}

// counts holds the statistics that Members.Counters reports.
type counts struct{ sent, unsent, received, dropped, refused atomic.Uint64 }

func newNetwork(self message.NodeID, cluster string, carrier Transport, known func(message.NodeID) bool) *network {
	return &network{
		self:     self,
		cluster:  clusterChecksum(cluster),
		carrier:  carrier,
		known:    known,
		onGossip: func() {},
		packets:  make(chan *memberlist.Packet, maxPackets),
		streams:  make(chan net.Conn, maxStreams),
		done:     make(chan struct{}),
		dialed:   map[uint64]*dialed{},
		arriving: map[requestKey]*partialRequest{},
		serving:  map[*stream]struct{}{},
	}
}

// The following methods implement memberlist.NodeAwareTransport.

func (n *network) FinalAdvertiseAddr(string, int) (net.IP, int, error) { return ip(n.self), port, nil }

func (n *network) PacketCh() <-chan *memberlist.Packet { return n.packets }

func (n *network) StreamCh() <-chan net.Conn { return n.streams }

func (n *network) WriteTo(b []byte, to string) (time.Time, error) {
	return n.WriteToAddress(b, memberlist.Address{Addr: to})
}

// WriteToAddress fails only during the quiet period at startup, and for a probe of a far node. It treats a packet that it cannot
// send as lost, because memberlist would take an error for a local fault and abort the probe without suspecting the target.
func (n *network) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	if int64(coalesce.Now()) < n.quietUntil.Load() {
		return time.Now(), errStarting
	}
	var err error
	if id, ok := parseAddress(to.Addr); ok {
		if isProbe(b) && n.far != nil && n.far(id) {
			err = errFar // it is still sent, for the gossip that it carries
		} else if isProbe(b) {
			n.unanswered[id%message.MaxNodes].Add(1) // reset by any frame from that node; read by Members.Unheard
		}
		n.send(id, packetFrame(n.cluster, b))
	}
	if hasGossip(b) {
		n.onGossip()
	}
	return time.Now(), err
}

// These errors make memberlist abort a probe without suspecting the target.
var (
	errStarting = errors.New("the cluster is starting")
	errFar      = errors.New("the node is too far away for a probe")
)

// send passes a frame to the Transport, unless the network is closed or the node is not in the directory.
func (n *network) send(to message.NodeID, frame []byte) {
	select {
	case <-n.done:
		return
	default:
	}
	if to == n.self || !n.known(to) {
		return // a removed node stays in memberlist's table for a while
	}
	n.happensBefore.Add(1)
	if err := n.carrier.Send(to, frame); err != nil {
		n.counts.unsent.Add(1)
		return
	}
	n.counts.sent.Add(1)
}

func (n *network) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	return n.DialAddressTimeout(memberlist.Address{Addr: to}, timeout)
}

// DialAddressTimeout opens a stream without sending anything. The peer creates its end when the request arrives.
func (n *network) DialAddressTimeout(to memberlist.Address, _ time.Duration) (net.Conn, error) {
	peer, ok := parseAddress(to.Addr)
	if !ok || !n.known(peer) {
		return nil, message.Errorf(message.NoSuchNode, "%s is not the address of any node in the directory", message.Quote(to.Addr))
	}

	// The ID is random, so that late packets for a stream from before a restart match no new stream.
	id := rand.Uint64()
	send := func(m []byte) error {
		n.sendStream(peer, kindRequest, id, m)
		return nil
	}
	onClose := func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.dialed, id)
	}
	s := newStream(n.self, peer, send, onClose)

	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, errClosed
	}
	if len(n.dialed) >= maxStreams {
		return nil, message.Errorf(message.Busy, "%d gossip exchanges are already in progress; the next one is due soon", maxStreams)
	}
	n.dialed[id] = &dialed{stream: s}
	return s, nil
}

func (n *network) sendStream(peer message.NodeID, kind byte, id uint64, m []byte) {
	for _, f := range streamFrames(n.cluster, kind, id, m) {
		n.send(peer, f)
	}
}

// Shutdown closes all streams, which unblocks memberlist's goroutines that wait on them.
func (n *network) Shutdown() error {
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return nil
	}
	n.closed = true
	close(n.done)

	var open []*stream
	for _, d := range n.dialed {
		open = append(open, d.stream)
	}
	for s := range n.serving {
		open = append(open, s)
	}
	clear(n.arriving)
	n.mu.Unlock()

	for _, s := range open {
		s.Close()
	}
	return nil
}

// receive handles a frame from the Transport. It does not retain b.
func (n *network) receive(from message.NodeID, b []byte) {
	select {
	case <-n.done:
		return
	default:
	}

	n.happensBefore.Add(1)
	n.counts.received.Add(1)
	f, ok := readFrame(n.cluster, b)
	if !ok || from == n.self || !n.known(from) {
		n.counts.refused.Add(1)
		return
	}

	n.unanswered[from%message.MaxNodes].Store(0)
	switch f.kind {
	case kindPacket:
		n.receivePacket(from, f.payload)
	case kindRequest:
		n.receiveRequest(from, f)
	case kindResponse:
		n.receiveResponse(from, f)
	}
}

// receivePacket validates a packet of memberlist, and queues it for memberlist.
func (n *network) receivePacket(from message.NodeID, b []byte) {
	now := time.Now()
	indirects, ok := checkPacket(b)
	if !ok {
		n.counts.refused.Add(1)
		return
	}
	if indirects > 0 && !n.allowIndirects(indirects, now) {
		n.counts.dropped.Add(1)
		return
	}

	n.quietUntil.Store(0) // another node has begun to gossip, which ends this one's quiet period
	// memberlist retains slices of a packet until it has processed them, so it gets a copy.
	select {
	case n.packets <- &memberlist.Packet{Buf: append([]byte(nil), b...), From: address(from), Timestamp: now}:
		if hasGossip(b) {
			n.onGossip()
		}
	default:
		n.counts.dropped.Add(1)
	}
}

// allowIndirects limits the rate of indirect probes on behalf of other nodes.
func (n *network) allowIndirects(indirects int, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if now.Sub(n.windowStart) >= time.Second {
		n.windowStart = now
		n.indirects = 0
	}
	n.indirects += indirects
	return n.indirects <= maxIndirects
}

// receiveRequest handles one part of another node's request. Once the request is complete and valid, memberlist serves it.
func (n *network) receiveRequest(from message.NodeID, f frame) {
	m := n.assemble(from, f)
	if m == nil {
		return
	}
	if !checkRequest(m) {
		n.counts.refused.Add(1)
		return
	}
	n.serve(from, m, func(response []byte) error {
		n.sendStream(from, kindResponse, f.stream, response)
		return nil
	})
}

// assemble adds a part of a request, and returns the request if it is now complete.
func (n *network) assemble(from message.NodeID, f frame) []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	key := requestKey{from, f.stream}
	now := time.Now()
	q := n.arriving[key]
	if q == nil { // a new request; first make space for it
		for k, old := range n.arriving {
			if now.Sub(old.since) > streamTimeout {
				delete(n.arriving, k) // a part was lost, or the sender died
			}
		}
		if len(n.arriving) >= maxStreams {
			n.counts.dropped.Add(1)
			return nil
		}
		q = &partialRequest{since: now}
		n.arriving[key] = q
	}

	m := q.add(f)
	if m != nil {
		delete(n.arriving, key)
	}
	return m
}

// serve passes a request to memberlist as a new stream, and reports whether it was accepted. send gets the response.
func (n *network) serve(peer message.NodeID, request []byte, send func([]byte) error) bool {
	var s *stream
	s = newStream(n.self, peer, send, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.serving, s)
	})
	s.deliver(request)

	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	if len(n.serving) < maxStreams {
		select {
		case n.streams <- s:
			n.serving[s] = struct{}{}
			return true
		default:
		}
	}
	n.counts.dropped.Add(1)
	return false
}

// receiveResponse handles one part of a response. Once that is complete and valid, the stream that sent the request gets it.
func (n *network) receiveResponse(from message.NodeID, f frame) {
	n.mu.Lock()
	d := n.dialed[f.stream]
	if d == nil || d.stream.peer != from {
		n.mu.Unlock()
		return // the request has already timed out
	}
	m := d.add(f)
	n.mu.Unlock()

	if m == nil {
		return
	}
	if !checkResponse(m) {
		n.counts.refused.Add(1)
		return
	}
	d.stream.deliver(m)
}
