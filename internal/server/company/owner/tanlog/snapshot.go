package tanlog

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// A Raft snapshot file consists of a header of fixed size, blocks of data that are each followed by a checksum, and a trailer.
// The header holds a checksum of all the blocks' checksums.

const (
	snapshotHeaderSize  = 1 << 10
	snapshotTrailerSize = 16      // 8 bytes for the total size of the blocks and their checksums, 8 bytes of magic
	snapshotBlockSize   = 2 << 20 // each block is followed by a 4-byte checksum; the last block may be shorter
	snapshotFormat      = 2
	checksumSize        = 4

	digestSize  = 8       // size of a flag file's digest
	maxFlagFile = 1 << 20 // bytes; what Dragonboat writes there is far smaller
)

var snapshotMagic = []byte{0x3F, 0x5B, 0xCB, 0xF1, 0xFA, 0xBA, 0x81, 0x9F}

func snapshotDir(index uint64) string { return fmt.Sprintf("snapshot-%016X", index) }

// checkSnapshots checks the completed snapshots of a replica. Dragonboat removes incomplete ones.
func (c *checker) checkSnapshots(dir string, r *replica) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fileError(dir, err)
	}

	r.hasSnapshotDir = true
	for _, e := range entries {
		if e.Name() == "DELETED.dragonboat" {
			r.deleted = true
		}
	}

	for _, e := range entries {
		index, err := strconv.ParseUint(strings.TrimPrefix(e.Name(), "snapshot-"), 16, 64)
		completed := e.IsDir() && err == nil && snapshotDir(index) == e.Name()
		if r.deleted || !completed {
			continue
		}

		file := filepath.Join(dir, e.Name(), e.Name()+".gbsnap")
		if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
			continue // a crash interrupted its removal; checkReplicas reports it if the log needs it
		}
		if err := c.checkSnapshotFiles(file); err != nil {
			return err
		}
		r.newestSnapshot = max(r.newestSnapshot, index)
	}
	return nil
}

// checkSnapshotFiles checks the snapshot at path, and the flag files next to it.
func (c *checker) checkSnapshotFiles(path string) error {
	for _, name := range []string{"snapshot.metadata", "dragonboat.snapshot.message"} {
		path := filepath.Join(filepath.Dir(path), name)
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			continue // a received snapshot has no metadata file, and the message file is removed once the log records the snapshot
		}
		if err := c.checkFlagFile(path); err != nil {
			return err
		}
	}
	return c.checkSnapshotFile(path)
}

func (c *checker) checkSnapshotFile(path string) error {
	f, size, err := c.open(path)
	if err != nil {
		return fileError(path, err)
	}
	defer func() { _ = f.Close() }() // opened for reading only
	return fileError(path, checkSnapshot(countedReader{f, c}, size))
}

// checkSnapshot verifies the header, blocks and trailer of a snapshot file of the given size.
func checkSnapshot(r io.Reader, size int64) error {
	blocks := size - snapshotHeaderSize - snapshotTrailerSize // the bytes of all blocks, with their checksums
	if blocks < 0 {
		return corruptionf(size, "the file is too short for a snapshot header and trailer")
	}

	head := make([]byte, snapshotHeaderSize)
	if _, err := io.ReadFull(r, head); err != nil {
		return err
	}
	want, err := checkSnapshotHeader(head)
	if err != nil {
		return err
	}

	sum, err := checkSnapshotBlocks(r, blocks)
	if err != nil {
		return err
	}
	if !bytes.Equal(sum, want) {
		return corruptionf(0, "the checksum of the blocks does not match the header")
	}

	end := make([]byte, snapshotTrailerSize)
	if _, err := io.ReadFull(r, end); err != nil {
		return err
	}
	if binary.LittleEndian.Uint64(end) != uint64(blocks) || !bytes.Equal(end[8:], snapshotMagic) {
		return corruptionf(size-snapshotTrailerSize,
			"the last %d bytes are not a valid trailer for a snapshot of this size", snapshotTrailerSize)
	}
	return nil
}

// checkSnapshotBlocks verifies the blocks in the next left bytes of r, and returns the checksum of the blocks' checksums.
func checkSnapshotBlocks(r io.Reader, left int64) ([]byte, error) {
	at := int64(snapshotHeaderSize)              // the file offset, for error messages
	all, one := crc32.NewIEEE(), crc32.NewIEEE() // over the blocks' checksums, and over the current block
	buf := make([]byte, blockSize)
	for left > 0 {
		n := min(left, snapshotBlockSize+checksumSize)
		if n <= checksumSize {
			return nil, corruptionf(at, "the last block is truncated")
		}

		one.Reset()
		if _, err := io.CopyBuffer(one, io.LimitReader(r, n-checksumSize), buf); err != nil {
			return nil, err
		}
		var sum [checksumSize]byte
		if _, err := io.ReadFull(r, sum[:]); err != nil {
			return nil, err
		}
		if binary.BigEndian.Uint32(sum[:]) != one.Sum32() {
			return nil, corruptionf(at, "block checksum mismatch")
		}

		_, _ = all.Write(sum[:]) // a hash never fails
		at += n
		left -= n
	}
	return all.Sum(nil), nil
}

// Protocol buffer wire types, which are the lowest bits of a tag.
const (
	wireTypeMask = 7
	wireVarint   = 0
	wireBytes    = 2
)

// Protocol buffer tags (field number and wire type) of the snapshot header's fields.
const (
	headerChecksumTag = 5<<3 | wireBytes
	blocksChecksumTag = 6<<3 | wireBytes
	checksumKindTag   = 7<<3 | wireVarint
	formatTag         = 8<<3 | wireVarint
)

// checkSnapshotHeader verifies the header, and returns the expected checksum of the blocks' checksums. Dragonboat computes the
// header's own checksum before it adds that field, so the field is excluded here.
func checkSnapshotHeader(head []byte) ([]byte, error) {
	size := binary.LittleEndian.Uint64(head) // of the body, which follows these 8 bytes
	if size > snapshotHeaderSize-8-checksumSize {
		return nil, corruptionf(0, "the header exceeds its maximum size")
	}
	body := head[8 : 8+size]
	if !allZero(head[8+size:]) {
		return nil, corruptionf(int64(8+size), "the padding after the header is not zero")
	}

	var own, blocks []byte // the header's own checksum, and that of the blocks
	var format, kind uint64
	ownStart, ownEnd := 0, 0 // the range of the header's own checksum field
	d := decoder{body}
	for !d.done() {
		from := len(body) - len(d.b)
		tag, n, field, ok := d.protobufField()
		if !ok {
			return nil, corruptionf(int64(8+from), "cannot decode the header")
		}

		switch tag {
		case headerChecksumTag:
			own = field
			ownStart, ownEnd = from, len(body)-len(d.b)
		case blocksChecksumTag:
			blocks = field
		case checksumKindTag:
			kind = n
		case formatTag:
			format = n
		}
	}

	sum := crc32.Update(crc32.ChecksumIEEE(body[:ownStart]), crc32.IEEETable, body[ownEnd:])
	if len(own) != checksumSize || binary.BigEndian.Uint32(own) != sum {
		return nil, corruptionf(0, "header checksum mismatch")
	}
	if format != snapshotFormat || kind != 0 { // checksum type 0 is CRC-32 (IEEE)
		return nil, corruptionf(0, "unsupported snapshot format %d with checksum type %d", format, kind)
	}
	return blocks, nil
}

// protobufField reads one field of a protocol buffer. n is the value of a varint, or else the length of content. ok is false for
// other wire types.
func (d *decoder) protobufField() (tag, n uint64, content []byte, ok bool) {
	tag, n, ok = d.pair()
	if !ok {
		return 0, 0, nil, false
	}

	wireType := tag & wireTypeMask
	switch {
	case wireType == wireVarint:
		return tag, n, nil, true
	case wireType == wireBytes && n <= uint64(len(d.b)):
		content, d.b = d.b[:n], d.b[n:]
		return tag, n, content, true
	}
	return 0, 0, nil, false
}

// checkFlagFile verifies a flag file, one of Dragonboat's small metadata files. It begins with a digest of its remaining content,
// which is the last digestSize bytes of the MD5 hash.
func (c *checker) checkFlagFile(path string) error {
	f, _, err := c.open(path)
	if err != nil {
		return fileError(path, err)
	}
	defer func() { _ = f.Close() }() // opened for reading only

	b, err := io.ReadAll(io.LimitReader(f, maxFlagFile+1))
	switch {
	case err != nil:
		return fileError(path, err)
	case len(b) > maxFlagFile:
		return damagef(path, maxFlagFile, "the file exceeds the maximum length")
	case len(b) < digestSize:
		return damagef(path, 0, "the file ends in the middle of its digest")
	}

	sum := md5.Sum(b[digestSize:])
	if !bytes.Equal(sum[md5.Size-digestSize:], b[:digestSize]) {
		return damagef(path, 0, "digest mismatch")
	}
	return nil
}
