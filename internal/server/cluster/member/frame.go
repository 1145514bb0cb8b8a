package member

import (
	"encoding/binary"
	"hash/crc32"
)

// The header of a frame. The package comment describes the format.
const (
	wireVersion = 1

	kindPacket   = 1
	kindRequest  = 2
	kindResponse = 3

	headerSize     = 6
	partHeaderSize = headerSize + 12
)

// frame is a parsed unit of what the Transport carries: a memberlist packet, or one part of a stream message.
type frame struct {
	kind        byte
	stream      uint64 // the ID of the exchange; it and the next two are unused in a packet
	part, parts int    // this part's number from 0, and the number of parts
	payload     []byte
}

func clusterChecksum(name string) uint32 { return crc32.ChecksumIEEE([]byte(name)) }

func appendHeader(b []byte, kind byte, cluster uint32) []byte {
	return binary.LittleEndian.AppendUint32(append(b, wireVersion, kind), cluster)
}

// packetFrame encodes a memberlist packet as a frame.
func packetFrame(cluster uint32, packet []byte) []byte {
	return append(appendHeader(make([]byte, 0, headerSize+len(packet)), kindPacket, cluster), packet...)
}

// streamFrames splits a stream message into frames.
func streamFrames(cluster uint32, kind byte, stream uint64, m []byte) [][]byte {
	parts := max(1, (len(m)+partSize-1)/partSize)
	all := make([][]byte, parts)
	for i := range all {
		part := m[i*partSize : min(len(m), (i+1)*partSize)]
		b := appendHeader(make([]byte, 0, partHeaderSize+len(part)), kind, cluster)
		b = binary.LittleEndian.AppendUint64(b, stream)
		b = binary.LittleEndian.AppendUint16(b, uint16(i))
		b = binary.LittleEndian.AppendUint16(b, uint16(parts))
		all[i] = append(b, part...)
	}
	return all
}

// readFrame parses the output of packetFrame or streamFrames. All parts but the last are full, so a part needs no offset.
func readFrame(cluster uint32, b []byte) (f frame, ok bool) {
	if len(b) < headerSize || b[0] != wireVersion || binary.LittleEndian.Uint32(b[2:]) != cluster {
		return f, false
	}

	f.kind = b[1]
	f.payload = b[headerSize:]
	switch f.kind {
	case kindPacket:
		return f, true
	case kindRequest, kindResponse:
	default:
		return f, false
	}

	if len(b) < partHeaderSize {
		return f, false
	}
	f.stream = binary.LittleEndian.Uint64(b[headerSize:])
	f.part = int(binary.LittleEndian.Uint16(b[headerSize+8:]))
	f.parts = int(binary.LittleEndian.Uint16(b[headerSize+10:]))
	f.payload = b[partHeaderSize:]

	last := f.part == f.parts-1
	validPart := f.parts <= maxParts && f.part < f.parts
	validSize := len(f.payload) == partSize || (last && len(f.payload) < partSize)
	return f, validPart && validSize
}

// assembly reassembles a message from parts that arrive in any order.
type assembly struct {
	parts [][]byte
	have  int // the number of parts that have arrived
}

// add stores a part, and returns the message if it is now complete. It ignores duplicates, and parts with a different count.
func (a *assembly) add(f frame) []byte {
	if a.parts == nil {
		a.parts = make([][]byte, f.parts)
	}
	if len(a.parts) != f.parts || a.parts[f.part] != nil {
		return nil
	}
	a.parts[f.part] = append([]byte{}, f.payload...) // never nil, because nil marks a missing part
	a.have++
	if a.have < f.parts {
		return nil
	}

	var m []byte
	for _, p := range a.parts {
		m = append(m, p...)
	}
	return m
}
