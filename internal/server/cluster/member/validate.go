package member

import (
	"bytes"
	"encoding/binary"

	"dmalloc/message"
)

// The message types of memberlist that occur in our configuration.
const (
	typePing     = 0
	typeIndirect = 1
	typeAck      = 2
	typeSuspect  = 3
	typeAlive    = 4
	typeDead     = 5
	typePushPull = 6
	typeCompound = 7
	typeNack     = 11
	typeCRC      = 12
	typeError    = 13
)

// crcHeaderSize is the size of the type and the checksum with which a packet may begin.
const crcHeaderSize = 5

// maxIncarnation is the largest accepted incarnation number. A node must be able to refute with a higher one without overflow.
const maxIncarnation = 1 << 30

// schemas lists the fields of each message type. No other field is accepted.
var schemas = map[byte]struct {
	fields   []string
	optional int // number of trailing fields that may be missing
}{
	typePing:     {[]string{"SeqNo", "Node", "SourceAddr", "SourcePort", "SourceNode"}, 3},
	typeIndirect: {[]string{"SeqNo", "Target", "Port", "Node", "Nack", "SourceAddr", "SourcePort", "SourceNode"}, 3},
	typeAck:      {[]string{"SeqNo", "Payload"}, 0},
	typeNack:     {[]string{"SeqNo"}, 0},
	typeSuspect:  {[]string{"Incarnation", "Node", "From"}, 0},
	typeDead:     {[]string{"Incarnation", "Node", "From"}, 0},
	typeAlive:    {[]string{"Incarnation", "Node", "Addr", "Port", "Meta", "Vsn"}, 0},
}

// The fields of stream messages: the header and the entries of a table (a "push-pull" message), and an error response.
var (
	stateHeader = []string{"Nodes", "UserStateLen", "Join"}
	stateEntry  = []string{"Name", "Addr", "Port", "Meta", "Incarnation", "State", "Vsn"}
	errorFields = []string{"Error"}
)

// checkPacket reports whether memberlist could have sent the packet, and how many indirect probes it requests (MEMBER3).
func checkPacket(b []byte) (indirects int, ok bool) {
	if len(b) > maxPacket {
		return 0, false
	}
	if len(b) > crcHeaderSize && b[0] == typeCRC {
		b = b[crcHeaderSize:] // memberlist verifies the checksum
	}
	if len(b) == 0 || b[0] != typeCompound {
		return checkMessage(b)
	}

	// A compound packet has the number of its messages, two bytes with the size of each, and then the messages.
	b = b[1:]
	if len(b) == 0 {
		return 0, false
	}
	count := int(b[0])
	b = b[1:]
	if len(b) < 2*count {
		return 0, false
	}

	sizes, rest := b[:2*count], b[2*count:]
	for ; len(sizes) > 0; sizes = sizes[2:] {
		size := int(binary.BigEndian.Uint16(sizes))
		if size > len(rest) {
			return 0, false
		}
		n, ok := checkMessage(rest[:size])
		if !ok {
			return 0, false
		}
		indirects += n
		rest = rest[size:]
	}
	return indirects, len(rest) == 0
}

// hasGossip reports whether a packet carries a node's state. A probe or ack is compound only if gossip piggybacks on it.
func hasGossip(b []byte) bool {
	if len(b) > crcHeaderSize && b[0] == typeCRC {
		b = b[crcHeaderSize:]
	}
	if len(b) == 0 {
		return false
	}
	switch b[0] {
	case typeCompound, typeSuspect, typeAlive, typeDead:
		return true
	}
	return false
}

// isProbe reports whether a packet is a direct probe. If gossip piggybacks on a probe, the probe is the first message. isProbe
// checks no lengths, because it sees only the packets that this node sends.
func isProbe(b []byte) bool {
	if b[0] == typeCRC {
		b = b[crcHeaderSize:]
	}
	if b[0] == typeCompound {
		count := int(b[1])
		b = b[2+2*count:] // the first message
	}
	return b[0] == typePing
}

// checkMessage is checkPacket for a single message.
func checkMessage(b []byte) (indirects int, ok bool) {
	if len(b) == 0 {
		return 0, false
	}
	schema, known := schemas[b[0]]
	if !known {
		return 0, false
	}
	f, rest, ok := readFields(b[1:], schema.fields, schema.optional)
	if !ok || len(rest) > 0 {
		return 0, false
	}

	switch b[0] {
	case typeIndirect:
		indirects = 1
	case typeDead:
		// A node that announces its own death has left the cluster for good. Our nodes never do that.
		ok = !bytes.Equal(f.node, f.from)
	case typeAlive:
		ok = f.validNode()
	}
	return indirects, ok
}

// entry is one node in memberlist's table.
type entry struct {
	node        message.NodeID
	state       State
	load        uint16
	incarnation uint32
}

// readState parses memberlist's table from a push-pull message.
func readState(b []byte) ([]entry, bool) {
	if len(b) == 0 || b[0] != typePushPull {
		return nil, false
	}
	head, rest, ok := readFields(b[1:], stateHeader, 0)
	if !ok || head.userStateLen != 0 || head.nodes > message.MaxNodes { // dmalloc attaches no state of its own
		return nil, false
	}

	list := make([]entry, 0, head.nodes)
	for range head.nodes {
		var f fields
		f, rest, ok = readFields(rest, stateEntry, 0)
		if !ok || !f.validNode() || f.state > 2 { // state 3 is memberlist's "left", which our nodes never announce
			return nil, false
		}
		id, _ := parseName(f.node)
		list = append(list, entry{
			node:        id,
			state:       Alive + State(f.state), // memberlist numbers alive, suspect and dead from 0
			load:        readMeta(f.meta),
			incarnation: uint32(f.incarnation),
		})
	}
	return list, len(rest) == 0
}

// checkRequest and checkResponse report whether memberlist could have sent a stream message (MEMBER3).
func checkRequest(b []byte) bool {
	_, ok := readState(b)
	return ok
}

func checkResponse(b []byte) bool {
	if len(b) > 0 && b[0] == typeError {
		_, rest, ok := readFields(b[1:], errorFields, 0)
		return ok && len(rest) == 0
	}
	return checkRequest(b)
}

// metaVersion is the first byte of a node's metadata. Its load follows.
const metaVersion = 1

func writeMeta(load uint16) []byte { return []byte{metaVersion, byte(load), byte(load >> 8)} }

func readMeta(b []byte) uint16 {
	if len(b) < 3 || b[0] != metaVersion {
		return 0
	}
	return binary.LittleEndian.Uint16(b[1:])
}
