package transport

import (
	"encoding/binary"
	"io"
	"net"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

const (
	magic       = "DMAL"
	helloSize   = len(magic) + 1 + 1 + 8 + 8 // the payload: magic, version, class, cluster and incarnation
	helloLength = headerSize + helloSize     // every hello frame has exactly this length
	maxRefusal  = headerSize + 2 + 1024      // the length of the longest refuse frame that is accepted
)

// firstFormatInHello is the first data format that the hello of a Raft connection carries. A node of the previous release sends
// Version instead while its cluster has an older one.
const firstFormatInHello = 6

// hello is the first frame that each side sends.
type hello struct {
	from, to    message.NodeID // to is NoNode if any listener will do
	version     uint8
	class       class
	cluster     uint64 // 0 from a client that does not know the ID yet
	incarnation uint64
}

// frame encodes the hello.
func (h hello) frame() *frame {
	b := append(make([]byte, 0, helloSize), magic...)
	b = append(b, h.version, byte(h.class))
	b = binary.LittleEndian.AppendUint64(b, h.cluster)
	b = binary.LittleEndian.AppendUint64(b, h.incarnation)
	return &frame{kind: kindHello, src: h.from, dst: h.to, payload: b}
}

// parseHello parses b, which holds exactly one hello frame without its length prefix.
func parseHello(b []byte) (hello, error) {
	f, err := parseFrame(b)
	if err != nil {
		return hello{}, err
	}

	validHeader := f.kind == kindHello && f.id == 0 && len(f.relays) == 0
	validPayload := len(f.payload) == helloSize && string(f.payload[:len(magic)]) == magic
	if !validHeader || !validPayload {
		return hello{}, malformed("not a dmalloc handshake")
	}

	p := f.payload[len(magic):]
	return hello{
		from:        f.src,
		to:          f.dst,
		version:     p[0],
		class:       class(p[1]),
		cluster:     binary.LittleEndian.Uint64(p[2:]),
		incarnation: binary.LittleEndian.Uint64(p[10:]),
	}, nil
}

// readHello reads a hello, the first frame of a connection. If the peer sends a refusal or an authentication challenge instead,
// readHello returns that as the error. It reads unbuffered, so it consumes nothing after the frame.
func readHello(nc net.Conn) (hello, error) {
	var head [lengthSize]byte
	if _, err := io.ReadFull(nc, head[:]); err != nil {
		return hello{}, err
	}
	// The first bytes should be the length of a frame. Tell the likely other protocols apart, so that the peer gets a useful
	// error.
	n := binary.LittleEndian.Uint32(head[:])
	if looksLikeTLS(head[:]) {
		return hello{}, malformed("received a TLS handshake, but no certificates are configured here")
	}
	if looksLikeHTTP(head[:]) {
		return hello{}, errHTTP
	}
	if n < headerSize || n > maxRefusal {
		return hello{}, malformed("not the dmalloc protocol")
	}

	// Check the kind before reading the rest, so as not to wait for bytes that another protocol will never send.
	b := make([]byte, n)
	if _, err := io.ReadFull(nc, b[:1]); err != nil {
		return hello{}, err
	}
	isRefusal := kind(b[0]) == kindRefuse
	isHello := kind(b[0]) == kindHello && n == uint32(helloLength)
	if !isRefusal && !isHello {
		return hello{}, malformed("not the dmalloc protocol")
	}
	if _, err := io.ReadFull(nc, b[1:]); err != nil {
		return hello{}, err
	}

	if isHello {
		return parseHello(b)
	}
	f, err := parseFrame(b)
	if err != nil {
		return hello{}, err
	}
	if f.id != 0 { // a refuse frame with an ID is an authentication challenge (token.go)
		return hello{}, challenge(f.id)
	}
	return hello{}, parseRefusal(&f)
}

// refusalFrame returns the frame that rejects a hello with err.
func refusalFrame(self message.NodeID, err *message.Error) *frame {
	payload := append([]byte{byte(err.Code)}, err.Text...)
	return &frame{kind: kindRefuse, src: self, dst: message.NoNode, payload: payload}
}

// parseRefusal returns the error in a refuse frame.
func parseRefusal(f *frame) error {
	if len(f.payload) == 0 || !message.Code(f.payload[0]).Valid() {
		return malformed("the peer refused the connection without a reason")
	}
	if refusal := auth.OwnerRefusal(string(f.payload[1:])); refusal != nil {
		return refusal
	}
	return message.Errorf(message.Code(f.payload[0]), "refused: %s", sanitize(f.payload[1:]))
}

// sanitize makes untrusted text safe for an error message: valid UTF-8 of limited length, without control characters.
func sanitize(b []byte) string {
	const maxLength = 300
	runes := []rune(string(b[:min(len(b), maxLength)]))
	for i, r := range runes {
		isControl := r < ' ' || r == 0x7f || (r >= 0x80 && r < 0xa0)
		if isControl {
			runes[i] = '?'
		}
	}
	return string(runes)
}

// helloVersion returns the version for the hello of a new connection. That is normally Version.
//
// A program that is too old for the cluster's data format must not take part in Raft (TRANSPORT10). The version is the only
// field of a hello that can make such a program refuse the connection. Raft and bulk connections therefore send the format in
// its place.
func (t *Transport) helloVersion(c class) uint8 {
	if c != classMessage && t.cfg.Format != nil {
		return uint8(t.cfg.Format())
	}
	return Version
}

// checkHello returns the reason to refuse a dialer's hello, or nil if it is acceptable.
func (t *Transport) checkHello(h hello) *message.Error {
	self := t.cfg.Self
	fromClient := h.from == message.NoNode
	carriesFormat := h.class != classMessage && h.version >= firstFormatInHello // TRANSPORT10
	anyCluster := fromClient && h.cluster == 0

	switch {
	case h.version > message.LatestFormat && h.class != classMessage:
		return message.Errorf(message.Unsupported,
			"the cluster has data format %d, but the dmalloc binary on node %s supports formats up to %d; install a newer version",
			h.version, self, message.LatestFormat)
	case h.version != Version && !carriesFormat:
		return message.Errorf(message.Unsupported,
			"the peer offered protocol version %d, but node %s uses version %d; use the same version of dmalloc on both sides",
			h.version, self, Version)
	case h.class >= numClasses || (fromClient && h.class != classMessage):
		return message.Errorf(message.InvalidArgument, "clients cannot open %s connections", h.class)
	case h.cluster != t.cfg.Cluster && !anyCluster:
		return message.Errorf(message.Forbidden,
			"node %s belongs to cluster %016x, not to %016x; check the address", self, t.cfg.Cluster, h.cluster)
	case h.to != self && h.to != message.NoNode:
		return message.Errorf(message.NoSuchNode, "this address belongs to node %s, not node %s; check the address", self, h.to)
	case h.from == self:
		return message.Errorf(message.Forbidden, "duplicate node id: another node also connected as node %s", self)
	}
	return nil
}
