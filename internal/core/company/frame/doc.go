// Package frame splits a stream into checksummed frames, as Raft snapshots of companies store it.
//
// A frame is a length of 4 bytes, that many bytes, and a CRC-32C of 4 bytes, both little-endian. The checksum covers the lengths and
// the data of this frame and all earlier ones. An empty frame ends the stream, so truncation is detected too. A reader returns no
// byte before it has verified its frame.
package frame
