package member

import (
	"bytes"
	"encoding/binary"
	"math"
)

// memberlist encodes each message as a MessagePack map. This file has a strict parser for the subset that it uses, with which
// validate.go checks the input from other nodes (MEMBER3).

// fields holds the values that validation inspects. For a message's other fields, it checks only type and size. The names are
// memberlist's: node is the name of the node that the message is about, from is the node that suspects it or declares it dead,
// vsn has its protocol versions, and nodes is the number of entries in a table.
type fields struct {
	node, from, addr, meta, vsn []byte
	incarnation, state, nodes   uint64
	userStateLen, port          uint64
}

// validNode reports whether a node record has one of our names, the matching address and our protocol version. memberlist would
// panic on a short version field, and an incompatible version would make all exchanges fail.
func (f *fields) validNode() bool {
	id, ok := parseName(f.node)
	if !ok || f.port != port || !bytes.Equal(f.addr, ip(id)) || len(f.vsn) != 6 {
		return false
	}

	// Vsn has the lowest, the highest and the current version of memberlist's protocol, and then the same for its delegate.
	lowest, highest := f.vsn[0], f.vsn[1]
	current := f.vsn[2]
	supported := lowest > 0 && lowest <= protocolVersion && highest >= protocolVersion
	return supported && current == protocolVersion && bytes.Equal(f.vsn[3:], []byte{0, 0, 0})
}

// value is a MessagePack scalar of a type that occurs in memberlist's messages.
type value struct {
	kind byte // 'n' number, 's' bytes, 'b' true or false
	n    uint64
	s    []byte
}

// fieldLimits gives each field's type, and its maximum value or length. UserStateLen must be 0, because dmalloc attaches no state
// of its own to a table.
var fieldLimits = map[string]struct {
	kind byte
	max  uint64
}{
	"SeqNo": {'n', math.MaxUint32}, "Incarnation": {'n', maxIncarnation}, "Port": {'n', math.MaxUint16},
	"SourcePort": {'n', math.MaxUint16}, "State": {'n', 3}, "Nodes": {'n', math.MaxUint16}, "UserStateLen": {'n', 0},
	"Node": {'s', 16}, "Name": {'s', 16}, "From": {'s', 16}, "SourceNode": {'s', 16}, "Addr": {'s', 16}, "SourceAddr": {'s', 16},
	"Target": {'s', 16}, "Meta": {'s', 64}, "Payload": {'s', 64}, "Vsn": {'s', 6}, "Error": {'s', 1024},
	"Nack": {'b', 1}, "Join": {'b', 1},
}

// readFields parses a map that has each of the keys in want once, and no others. optional is the number of keys at the end of
// want that may be missing.
func readFields(b []byte, want []string, optional int) (f fields, rest []byte, ok bool) {
	if len(b) == 0 || b[0] < 0x80 || b[0] > 0x8f { // not a map of up to 15 keys
		return f, nil, false
	}
	count := int(b[0] & 0x0f)
	if count > len(want) || count < len(want)-optional {
		return f, nil, false
	}

	b = b[1:]
	found := uint(0) // one bit per key in want
	for range count {
		var key, v value
		key, b, ok = readValue(b)
		if !ok || key.kind != 's' {
			return f, nil, false
		}
		v, b, ok = readValue(b)
		if !ok {
			return f, nil, false
		}
		i := index(want, key.s)
		if i < 0 || found&(1<<i) != 0 || !f.set(want[i], v) {
			return f, nil, false
		}
		found |= 1 << i
	}

	needed := uint(1)<<(len(want)-optional) - 1 // the bits of the keys that are not optional
	return f, b, found&needed == needed
}

func index(want []string, key []byte) int {
	for i, w := range want {
		if w == string(key) {
			return i
		}
	}
	return -1
}

// set stores the value of a field, and reports whether its type and size are valid.
func (f *fields) set(key string, v value) bool {
	limit := fieldLimits[key]
	size := v.n
	if v.kind == 's' {
		size = uint64(len(v.s))
	}
	if v.kind != limit.kind || size > limit.max {
		return false
	}

	switch key {
	case "Node", "Name":
		f.node = v.s
	case "From":
		f.from = v.s
	case "Addr":
		f.addr = v.s
	case "Meta":
		f.meta = v.s
	case "Vsn":
		f.vsn = v.s
	case "Incarnation":
		f.incarnation = v.n
	case "State":
		f.state = v.n
	case "Nodes":
		f.nodes = v.n
	case "UserStateLen":
		f.userStateLen = v.n
	case "Port":
		f.port = v.n
	}
	return true
}

// readValue parses a scalar. It treats nil as an empty byte string.
func readValue(b []byte) (v value, rest []byte, ok bool) {
	if len(b) == 0 {
		return v, nil, false
	}

	c, b := b[0], b[1:]
	switch {
	case c <= 0x7f: // integer in the tag itself
		return value{kind: 'n', n: uint64(c)}, b, true
	case c >= 0xa0 && c <= 0xbf: // string with its length in the tag
		return readBytes(b, uint64(c&0x1f))
	case c == 0xc0: // nil
		return value{kind: 's'}, b, true
	case c == 0xc2 || c == 0xc3: // false, true
		return value{kind: 'b', n: uint64(c & 1)}, b, true
	case c >= 0xcc && c <= 0xcf: // unsigned integer of 1, 2, 4 or 8 bytes
		n, b, ok := readUint(b, 1<<(c-0xcc))
		return value{kind: 'n', n: n}, b, ok
	case c >= 0xd9 && c <= 0xdb: // string with a length of 1, 2 or 4 bytes
		n, b, ok := readUint(b, 1<<(c-0xd9))
		if !ok {
			return v, nil, false
		}
		return readBytes(b, n)
	case c >= 0xc4 && c <= 0xc6: // binary with a length of 1, 2 or 4 bytes
		n, b, ok := readUint(b, 1<<(c-0xc4))
		if !ok {
			return v, nil, false
		}
		return readBytes(b, n)
	}
	return v, nil, false
}

func readUint(b []byte, size int) (n uint64, rest []byte, ok bool) {
	if len(b) < size {
		return 0, nil, false
	}
	var full [8]byte
	copy(full[8-size:], b)
	return binary.BigEndian.Uint64(full[:]), b[size:], true
}

func readBytes(b []byte, n uint64) (value, []byte, bool) {
	if n > uint64(len(b)) {
		return value{}, nil, false
	}
	return value{kind: 's', s: b[:n]}, b[n:], true
}

// withUnsignedCount returns a stream message whose number of nodes is encoded as an unsigned integer. From 128 nodes on,
// memberlist's encoder writes a signed one, which readState rejects. Only the tag byte after the key differs.
func withUnsignedCount(m []byte) []byte {
	const key, signed16, unsigned16 = "\xa5Nodes", 0xd1, 0xcd
	_, rest, _ := bytes.Cut(m, []byte(key))
	if len(rest) == 0 || m[0] != typePushPull || rest[0] != signed16 {
		return m
	}
	m = bytes.Clone(m)
	m[len(m)-len(rest)] = unsigned16
	return m
}
