package transport

import (
	"encoding/binary"
	"fmt"

	"dmalloc/message"
)

// Version is the version of the frame format.
const Version = 1

// kind is the type of a frame. The values are part of the wire format: append only.
type kind uint8

const (
	kindHello       kind = iota + 1
	kindRefuse           // sent instead of a hello: an error code and the reason
	kindRequest          // a request message
	kindAlive            // an ALIVE message: the request is still in progress
	kindReply            // the final reply to a request
	kindRelayFailed      // a relay could not forward the request: error code, whether it may have been sent, reason
	kindRaft             // a Raft batch; not acknowledged
	kindChunk            // a snapshot chunk
	kindChunkAck         // one byte: chunkAccepted or chunkRefused
	kindProxied          // a client's request that the source node proxies: one byte for the client's role, then the message

	// Only a paced connection has the remaining kinds (pace.go).
	kindPing   // asks for a pong, which shows that everything before it has been read
	kindPong   // from a client, it has the IDs of requests whose replies nobody awaits
	kindPart   // some bytes of a long frame; the ID is how many are still to come; with no bytes, the frame is abandoned
	kindUrgent // a request that has overtaken others, and whose reply may do the same

	kindEnd
)

// The payload of a kindChunkAck frame.
const (
	chunkRefused  = 0
	chunkAccepted = 1
)

// class is the kind of traffic that a connection carries.
type class uint8

const (
	classMessage class = iota
	classRaft
	classBulk

	numClasses
)

func (c class) String() string {
	if c < numClasses {
		return [...]string{"message", "raft", "bulk"}[c]
	}
	return fmt.Sprintf("class_%d", uint8(c))
}

// class returns the class of the connections that carry frames of kind k.
func (k kind) class() class {
	switch k {
	case kindRaft:
		return classRaft
	case kindChunk, kindChunkAck:
		return classBulk
	}
	return classMessage
}

const (
	lengthSize = 4
	headerSize = 1 + 1 + 4 + 4 + 8 // kind, hops, source, destination and ID; follows the length
	hopSize    = 4
	maxHops    = min(message.MaxPath, 255)

	// MaxRaft is the maximum size of a Raft batch or a snapshot chunk.
	MaxRaft = 64 << 20

	maxMessageFrame  = message.MaxMessage + 64
	maxRaftFrame     = MaxRaft + 64
	incarnationsSize = 16 // the receiver's and the sender's incarnation, which precede a batch or chunk
)

// maxFrameSize returns the size limit for frames of the class, including the relay list.
func (c class) maxFrameSize() int {
	if c == classMessage {
		return maxMessageFrame + maxHops*hopSize
	}
	return maxRaftFrame + maxHops*hopSize
}

// frame is the unit of transmission on a connection. In an incoming frame, payload and relays point into the buffer that it was
// parsed from.
type frame struct {
	kind      kind
	src, dst  message.NodeID
	id        uint64
	prefix    []byte // outgoing frames only: bytes that precede payload
	payload   []byte
	parts     [][]byte    // outgoing frames only: bytes that follow payload; long parts are written without copying
	relays    []byte      // the IDs of the nodes that relayed the frame, hopSize bytes each
	pooled    *[]byte     // the pooled buffer that payload and relays point into, if any
	urgent    bool        // on a paced connection it overtakes other frames, if it is short
	transient bool        // payload and relays are valid only until the next frame is read
	claim     *largeClaim // what a client's large request holds of the node's budget for those (large.go); otherwise nil
}

// header is the beginning of an encoded frame.
type header struct {
	size int // of the whole frame, including its length
	kind kind
	src  message.NodeID
	id   uint64
}

// headerOf returns the header at the start of b. It checks nothing.
func headerOf(b []byte) header {
	fields := b[lengthSize : lengthSize+headerSize]
	return header{
		size: lengthSize + int(binary.LittleEndian.Uint32(b)),
		kind: kind(fields[0]),
		src:  message.NodeID(binary.LittleEndian.Uint32(fields[2:])),
		id:   binary.LittleEndian.Uint64(fields[10:]),
	}
}

// FrameError reports a malformed frame or a protocol violation.
type FrameError struct{ Why string }

func (e *FrameError) Error() string { return "frame: " + e.Why }

func malformed(format string, args ...any) error { return &FrameError{fmt.Sprintf(format, args...)} }

// appendHeader appends the length and the header of a frame whose body has bodySize bytes.
func (f *frame) appendHeader(b []byte, bodySize int) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(headerSize+bodySize))
	b = append(b, byte(f.kind), byte(len(f.relays)/hopSize))
	b = binary.LittleEndian.AppendUint32(b, uint32(f.src))
	b = binary.LittleEndian.AppendUint32(b, uint32(f.dst))
	return binary.LittleEndian.AppendUint64(b, f.id)
}

// bodySize returns the number of bytes after the header.
func (f *frame) bodySize() int {
	n := len(f.prefix) + len(f.payload) + len(f.relays)
	for _, p := range f.parts {
		n += len(p)
	}
	return n
}

// append appends the encoded frame to b.
func (f *frame) append(b []byte) []byte {
	b = f.appendHeader(b, f.bodySize())
	b = append(b, f.prefix...)
	b = append(b, f.payload...)
	for _, p := range f.parts {
		b = append(b, p...)
	}
	return append(b, f.relays...)
}

// path returns the nodes that relayed the frame, in order.
func (f *frame) path() []message.NodeID {
	if len(f.relays) == 0 {
		return nil
	}
	nodes := make([]message.NodeID, len(f.relays)/hopSize)
	for i := range nodes {
		nodes[i] = message.NodeID(binary.LittleEndian.Uint32(f.relays[i*hopSize:]))
	}
	return nodes
}

// relayedBy reports whether node n has relayed the frame.
func (f *frame) relayedBy(n message.NodeID) bool {
	for rest := f.relays; len(rest) > 0; rest = rest[hopSize:] {
		if message.NodeID(binary.LittleEndian.Uint32(rest)) == n {
			return true
		}
	}
	return false
}

// relaysWith returns the frame's relay list with n added. It copies the list instead of appending in place, because the list points
// into the buffer that the frame was read from.
func (f *frame) relaysWith(n message.NodeID) []byte {
	relays := make([]byte, 0, len(f.relays)+hopSize)
	relays = append(relays, f.relays...)
	return binary.LittleEndian.AppendUint32(relays, uint32(n))
}

// lastHop returns the frame's last relay, or its source if it was not relayed.
func (f *frame) lastHop() message.NodeID {
	if n := len(f.relays); n > 0 {
		return message.NodeID(binary.LittleEndian.Uint32(f.relays[n-hopSize:]))
	}
	return f.src
}

// expectsReply reports whether the sender of such a frame waits for a reply.
func (k kind) expectsReply() bool { return k == kindRequest || k == kindProxied || k == kindChunk }

// isReply reports whether such a frame answers another.
func (k kind) isReply() bool {
	switch k {
	case kindAlive, kindReply, kindRelayFailed, kindChunkAck, kindPong:
		return true
	}
	return false
}

// isNode reports whether n is a valid node ID. NoNode, which stands for a client, is not.
func isNode(n message.NodeID) bool { return n < message.MaxNodes }

// parseFrame parses b, which holds exactly one frame without its length prefix.
func parseFrame(b []byte) (frame, error) {
	if len(b) < headerSize {
		return frame{}, malformed("a frame of %d bytes is too short", len(b))
	}

	f := frame{
		kind: kind(b[0]),
		src:  message.NodeID(binary.LittleEndian.Uint32(b[2:])),
		dst:  message.NodeID(binary.LittleEndian.Uint32(b[6:])),
		id:   binary.LittleEndian.Uint64(b[10:]),
	}
	if f.kind == 0 || f.kind >= kindEnd {
		return frame{}, malformed("unknown frame kind %d", b[0])
	}
	for _, n := range [...]message.NodeID{f.src, f.dst} {
		if !isNode(n) && n != message.NoNode {
			return frame{}, malformed("invalid node id %d", uint32(n))
		}
	}

	// The relay list is at the end of the body, after the payload.
	body := b[headerSize:]
	hops := b[1]
	relaysSize := int(hops) * hopSize
	if relaysSize > len(body) {
		return frame{}, malformed("%d hops do not fit in %d bytes", hops, len(body))
	}
	cut := len(body) - relaysSize
	f.payload = body[:cut:cut]
	f.relays = body[cut:]
	for _, n := range f.path() {
		if !isNode(n) {
			return frame{}, malformed("invalid relay node id %d", uint32(n))
		}
	}
	return f, nil
}
