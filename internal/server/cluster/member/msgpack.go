package member

import (
	"bytes"
	"math"
	"slices"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// memberlist encodes each message as a MessagePack map. This file decodes such a map with the same library, and checks its fields, for
// validate.go (MEMBER3).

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

// msgpack decodes flat maps, and allocates little for a length that the input merely claims.
var msgpack = func() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.MaxInitLen = 16
	h.MaxDepth = 2
	return h
}()

// pairs is a map as it was sent, so that a repeated key is not hidden: each key is followed by its value.
type pairs []any

// MapBySlice implements codec.MapBySlice.
func (pairs) MapBySlice() {}

// fieldLimits gives each field's type ('n' number, 's' bytes, 'b' true or false), and its maximum value or length.
// UserStateLen must be 0, because dmalloc attaches no state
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
	if len(b) == 0 || b[0]&0xf0 != 0x80 { // not a map of up to 15 keys
		return f, nil, false
	}
	var all pairs
	d := codec.NewDecoderBytes(b, msgpack)
	if d.Decode(&all) != nil {
		return f, nil, false
	}

	found := uint(0) // one bit per key in want
	for pair := range slices.Chunk(all, 2) {
		key, _ := pair[0].([]byte)
		i := slices.Index(want, string(key))
		if i < 0 || found&(1<<i) != 0 || !f.set(want[i], pair[1]) {
			return f, nil, false
		}
		found |= 1 << i
	}

	needed := uint(1)<<(len(want)-optional) - 1 // the bits of the keys that are not optional
	return f, b[d.NumBytesRead():], found&needed == needed
}

// set stores the value of a field, and reports whether its type and size are valid.
func (f *fields) set(key string, value any) bool {
	var kind byte
	var n uint64 // the number, or the length of s
	var s []byte
	switch v := value.(type) {
	case uint64:
		kind, n = 'n', v
	case int64: // a negative one exceeds every limit
		kind, n = 'n', uint64(v)
	case []byte:
		kind, n, s = 's', uint64(len(v)), v
	case nil:
		kind = 's'
	case bool:
		kind = 'b'
	}
	if limit := fieldLimits[key]; kind != limit.kind || n > limit.max {
		return false
	}

	switch key {
	case "Node", "Name":
		f.node = s
	case "From":
		f.from = s
	case "Addr":
		f.addr = s
	case "Meta":
		f.meta = s
	case "Vsn":
		f.vsn = s
	case "Incarnation":
		f.incarnation = n
	case "State":
		f.state = n
	case "Nodes":
		f.nodes = n
	case "UserStateLen":
		f.userStateLen = n
	case "Port":
		f.port = n
	}
	return true
}

// withUnsignedCount returns a stream message whose number of nodes is encoded as an unsigned integer. From 128 nodes on,
// memberlist's encoder writes a signed one, which nodes of format 9 reject. Only the tag byte after the key differs.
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
