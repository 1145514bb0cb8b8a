package image

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math/bits"

	"dmalloc/message"
)

// Name is the hash that identifies a chunk.
type Name [sha256.Size]byte

func (n Name) String() string { return hex.EncodeToString(n[:]) }

// MarshalText encodes a name as 64 hexadecimal digits.
func (n Name) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, n[:]), nil }

// UnmarshalText is the inverse of MarshalText.
func (n *Name) UnmarshalText(text []byte) error {
	if len(text) != 2*len(n) {
		return message.Errorf(message.InvalidArgument, "invalid chunk hash %s: expected 64 hexadecimal digits", message.Quote(string(text)))
	}
	if _, err := hex.Decode(n[:], text); err != nil {
		return message.Errorf(message.InvalidArgument, "invalid chunk hash %s: %v", message.Quote(string(text)), err)
	}
	return nil
}

// Kind is the type of a chunk. Its values are hashed and stored, so they must not change.
type Kind uint8

const (
	Bytes Kind = iota + 1 // a page, or a segment of a stream
	Tree                  // up to 32 children, by position
	List                  // a text and a sequence of children
)

const (
	width = 32 // slots in a tree
	// MaxHeight limits the levels of a tree. 32^5 pages are more than an address window holds.
	MaxHeight = 5
	// MaxBody limits the size of a chunk, in bytes.
	MaxBody = 128 << 10
)

// Piece is a chunk.
type Piece struct {
	Kind Kind
	Body []byte
}

// Name returns the chunk's hash (IMAGE1).
func (p Piece) Name() Name {
	if p.Kind == Tree {
		if t, err := parseTree(p.Body); err == nil { // an invalid tree is hashed like any other chunk
			return t.name()
		}
	}
	h := sha256.New()
	h.Write([]byte{byte(p.Kind)})
	h.Write(p.Body)
	return Name(h.Sum(nil))
}

// Names returns the names of the chunk's children, in order and possibly with duplicates.
func (p Piece) Names() ([]Name, error) {
	switch p.Kind {
	case Bytes:
		return nil, nil
	case Tree:
		t, err := parseTree(p.Body)
		if err != nil {
			return nil, err
		}
		return t.names(), nil
	case List:
		l, err := ParseList(p)
		return l.Names, err
	}
	return nil, corrupt("unknown chunk kind %d: expected 1 to 3", p.Kind)
}

func corrupt(format string, args ...any) error {
	return message.Errorf(message.Corrupt, format, args...)
}

// tree is a decoded Tree chunk with 32 slots. height is the number of tree levels under it; at height 0, the children are pages.
type tree struct {
	height int
	used   uint32 // bit i is set if slot i has a child
	slots  [width]Name
}

func (t *tree) has(i int) bool { return t.used&(1<<i) != 0 }

func (t *tree) put(i int, n Name) {
	t.slots[i] = n
	t.used |= 1 << i
}

// piece encodes a tree as its height (1 byte), the bitmap of used slots (4 bytes), and the names in those slots.
func (t *tree) piece() Piece {
	body := make([]byte, 0, 5+bits.OnesCount32(t.used)*len(Name{}))
	body = append(body, byte(t.height))
	body = binary.LittleEndian.AppendUint32(body, t.used)
	for i := range width {
		if t.has(i) {
			body = append(body, t.slots[i][:]...)
		}
	}
	return Piece{Tree, body}
}

// parseTree is the inverse of tree.piece.
func parseTree(body []byte) (*tree, error) {
	if len(body) < 5 {
		return nil, corrupt("a tree chunk is %d bytes long, shorter than its 5-byte header", len(body))
	}
	t := &tree{height: int(body[0]), used: binary.LittleEndian.Uint32(body[1:])}
	rest := body[5:]
	if t.height >= MaxHeight || t.used == 0 || len(rest) != bits.OnesCount32(t.used)*len(Name{}) {
		return nil, corrupt("invalid tree chunk: height %d, %d children, %d bytes", t.height, bits.OnesCount32(t.used), len(body))
	}

	for i := range width {
		if t.has(i) {
			copied := copy(t.slots[i][:], rest)
			rest = rest[copied:]
		}
	}
	return t, nil
}

// name returns the tree's hash (IMAGE1). It hashes the slots in pairs, level by level, until one Merkle root remains, and then
// hashes that with the chunk's kind and height. An empty slot counts as 32 zero bytes.
func (t *tree) name() Name {
	sums := t.slots
	var pair [1 + 2*sha256.Size]byte // a zero byte, which is no Kind and so sets a pair apart from a chunk, and two hashes
	for n := width; n > 1; n /= 2 {
		for i := range n / 2 {
			copy(pair[1:], sums[2*i][:])
			copy(pair[1+sha256.Size:], sums[2*i+1][:])
			sums[i] = sha256.Sum256(pair[:])
		}
	}
	return sha256.Sum256(append([]byte{byte(Tree), byte(t.height)}, sums[0][:]...))
}

// ListPiece is a decoded List chunk.
type ListPiece struct {
	Text  []byte
	Names []Name
}

// Piece encodes a list as the number of names, the names, and the text.
func (l ListPiece) Piece() Piece {
	body := make([]byte, 0, binary.MaxVarintLen64+len(l.Names)*len(Name{})+len(l.Text))
	body = binary.AppendUvarint(body, uint64(len(l.Names)))
	for _, n := range l.Names {
		body = append(body, n[:]...)
	}
	return Piece{List, append(body, l.Text...)}
}

// ParseList is the inverse of ListPiece.Piece.
func ParseList(p Piece) (l ListPiece, err error) {
	if p.Kind != List {
		return l, corrupt("expected a list chunk, but found kind %d", p.Kind)
	}

	n, head := binary.Uvarint(p.Body)         // the number of names, and the length of that number in bytes
	padded := head > 1 && n < 1<<(7*(head-1)) // a shorter varint exists (IMAGE2)
	if head <= 0 || padded || n > uint64(len(p.Body)-head)/uint64(len(Name{})) {
		return l, corrupt("a list chunk of %d bytes does not contain the %d hashes that it declares", len(p.Body), n)
	}

	rest := p.Body[head:]
	l.Names = make([]Name, n)
	for i := range l.Names {
		copied := copy(l.Names[i][:], rest)
		rest = rest[copied:]
	}
	l.Text = rest
	return l, nil
}
