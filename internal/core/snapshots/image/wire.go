package image

import "encoding/binary"

// AppendPiece appends the self-delimiting encoding of a chunk: its kind, length and body.
func AppendPiece(b []byte, p Piece) []byte {
	b = append(b, byte(p.Kind))
	b = binary.AppendUvarint(b, uint64(len(p.Body)))
	return append(b, p.Body...)
}

// Encoded returns an upper bound on the bytes that AppendPiece appends.
func Encoded(p Piece) int { return 1 + binary.MaxVarintLen64 + len(p.Body) }

// ParsePieces decodes a sequence of complete chunks from AppendPiece. The bodies alias b.
func ParsePieces(b []byte) (all []Piece, err error) {
	for len(b) > 0 {
		size, sizeLen := binary.Uvarint(b[1:])
		start := 1 + sizeLen
		if sizeLen <= 0 || size > MaxBody || size > uint64(len(b)-start) {
			return nil, corrupt("truncated chunk in the last %d bytes of the message", len(b))
		}
		end := start + int(size)
		all = append(all, Piece{Kind(b[0]), b[start:end]})
		b = b[end:]
	}
	return all, nil
}

// ParseNames decodes concatenated names.
func ParseNames(b []byte) ([]Name, error) {
	if len(b)%len(Name{}) != 0 {
		return nil, corrupt("invalid list of chunk hashes: %d bytes is not a multiple of %d", len(b), len(Name{}))
	}
	all := make([]Name, len(b)/len(Name{}))
	for i := range all {
		copied := copy(all[i][:], b)
		b = b[copied:]
	}
	return all, nil
}

// AppendNames is the inverse of ParseNames.
func AppendNames(b []byte, all []Name) []byte {
	for _, n := range all {
		b = append(b, n[:]...)
	}
	return b
}
