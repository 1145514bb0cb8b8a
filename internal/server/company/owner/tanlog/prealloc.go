package tanlog

import (
	"io"
)

// Package logfile extends a log file ahead of its data, and fills the new space with a pattern. After a crash, the last complete
// record may therefore be followed by that pattern, mixed with some sectors of an unfinished write. This file distinguishes such
// a tail, which can be dropped, from a damaged record (TANLOG6).
//
// A disk writes each sector entirely or not at all, but a power failure can persist any subset of a write's sectors. A sector
// that still holds the pattern is called missing. A torn write has a missing sector, whereas a damaged record has none.
//
//	▇▇▇▇▇▇▇▇▇▇▇▇▒▒▓▓▒▒▓▓▒▒▒▒▒▒▒▒▒▒▒▒     ▇ complete records   ▓ written sectors   ▒ fill pattern
//	            end     stop        size
//
// The functions use these offsets: the last complete record ends at end, only the pattern follows stop, and the file ends at size.

// fillPattern fills the preallocated space of a log file. It repeats, aligned to the start of the file. None of its bytes is a
// valid chunk type, so it cannot be parsed as a record, and unlike zeros it is not something that a disk returns for lost data.
const fillPattern = "room for the log"

// FillPattern returns the pattern with which package logfile fills preallocated space.
func FillPattern() []byte { return []byte(fillPattern) }

const diskSector = 512 // the unit that a disk writes atomically

// blockStart and blockEnd return the boundaries of the block that contains a file offset.
func blockStart(at int64) int64 { return at / blockSize * blockSize }
func blockEnd(at int64) int64   { return blockStart(at) + blockSize }

// sectorEnd returns the end of the sector that contains a file offset.
func sectorEnd(at int64) int64 { return at/diskSector*diskSector + diskSector }

// fillByte returns the byte that preallocated space has at a file offset.
func fillByte(at int64) byte { return fillPattern[at%int64(len(fillPattern))] }

// A record that only advances the commit index has about 35 bytes, and is not synced. It may therefore reach the disk in the same
// write as the next entry. maxCommitRecordBytes is how many bytes of such records may precede that entry.
const maxCommitRecordBytes = 256

// checkPreallocatedTail examines the bytes after the last complete record, which ends at end. ok is true if they are untouched
// preallocated space, or a torn write into such space.
//
// own is nil for a log file. For a journal, whose records contain records of the logs, it recognizes the journal's own records,
// so that the embedded ones are ignored.
func checkPreallocatedTail(file io.ReaderAt, size, end int64, own Recognizer) (t tail, ok bool, err error) {
	stop, err := endOfWrittenData(file, size, end)
	if err != nil {
		return tail{}, false, err
	}
	if stop == end && stop < size { // only the fill pattern follows
		return tail{end: end, preallocated: true}, true, nil
	}

	ok, err = isTornWrite(file, size, end, stop, own)
	return tail{end: end, torn: true, preallocated: true, why: "sectors of the last record were not written"}, ok, err
}

// endOfWrittenData returns the offset from which the file contains only the fill pattern, but not less than end.
func endOfWrittenData(file io.ReaderAt, size, end int64) (int64, error) {
	block := make([]byte, blockSize)
	for to := size; to > end; {
		from := max(end, blockStart(to-1))
		b := block[:to-from]
		if err := readAt(file, b, from); err != nil {
			return 0, err
		}
		for i := len(b) - 1; i >= 0; i-- {
			if b[i] != fillByte(from+int64(i)) {
				return from + int64(i) + 1, nil
			}
		}
		to = from
	}
	return end, nil
}

// isTornWrite reports whether the bytes from end to stop are the remains of a torn write into preallocated space. It first scans
// them, and returns false if it finds one of two signs of damage:
//
//   - A sector holds mostly the fill pattern, but not only. That is taken for damage to a sector that was never written.
//   - A valid record begins after the unreadable one, which therefore was not the last write (TANLOG3). There is one exception. A
//     write may start with small records (see maxCommitRecordBytes), so if its first sector is missing, a record that begins
//     close to end is part of the same write.
//
// Otherwise the write is torn if one of its sectors is missing. That sector is either before stop, where the scan has counted it,
// or after stop, which only the lengths in the record's chunks can show.
func isTornWrite(file io.ReaderAt, size, end, stop int64, own Recognizer) (bool, error) {
	begin := end // where the first record after end would begin
	if left := blockSize - end%blockSize; left < headerSize {
		begin += left // skip the padding at the end of a block
	}

	var (
		written   int     // bytes that differ from the fill pattern
		missing   int     // sectors that still hold the fill pattern
		lastBegin = begin // the last offset at which a record may begin
	)
	// Go through the bytes block by block. Classify each sector, and look for a record that begins too late.
	block := make([]byte, blockSize)
	for at := end; at < stop; {
		to := min(blockEnd(at), stop)
		b := block[:min(blockEnd(at), size)-at] // read past stop, because a record's last bytes may match the fill pattern
		if err := readAt(file, b, at); err != nil {
			return false, err
		}

		for p := at; p < to; p = sectorEnd(p) {
			part := b[p-at : min(to, sectorEnd(p))-at]
			fill := countFillBytes(part, p)
			switch {
			case fill == len(part):
				missing++
				if p == end { // the write's first sector is missing
					lastBegin = end + maxCommitRecordBytes
				}
			case 2*fill > len(part): // mostly fill: damage to a sector that was never written
				return false, nil
			}
			written += len(part) - fill
		}

		skip := min(int64(len(b)), max(0, lastBegin+1-at)) // a record may begin up to lastBegin, so search after that
		if containsRecordStart(b[skip:], own) {
			return false, nil
		}
		at = to
	}

	// If fewer bytes than a chunk header were written, there is no length to follow. A torn write leaves so little only if a sector
	// boundary cuts off its beginning or its end.
	if written < headerSize {
		toBoundary := diskSector - end%diskSector
		startOnly := toBoundary < headerSize && stop <= end+toBoundary // only the bytes before the first boundary were written
		return missing > 0 || startOnly, nil
	}
	// A missing sector before stop proves a torn write. Without one, and with no space after stop, the record is damaged.
	if missing > 0 || stop == size {
		return missing > 0, nil
	}
	// All sectors up to stop were written, so the write is torn only if the record goes on beyond them.
	return continuesInUnwrittenSectors(file, size, begin, stop)
}

// containsRecordStart reports whether b, which ends with a block or with the file, contains the valid first chunk of a record.
func containsRecordStart(b []byte, own Recognizer) bool {
	for {
		p, found := findChunk(b, own)
		if !found {
			return false
		}
		if beginsRecord(b[p+typeOffset]) {
			return true
		}
		b = b[p+headerSize:]
	}
}

// continuesInUnwrittenSectors reports whether the record that begins at p extends into the sectors after stop, which hold only
// the fill pattern.
func continuesInUnwrittenSectors(file io.ReaderAt, fileSize, p, stop int64) (bool, error) {
	unwritten := (stop + diskSector - 1) / diskSector * diskSector // where those sectors begin
	// Follow the record's chunks; p is the offset of the current one. rest has the bytes from p to the end of the block, and b has
	// those of them that precede stop.
	block := make([]byte, blockSize)
	for p+headerSize <= stop {
		rest := block[:min(fileSize, blockEnd(p))-p] // a record's last bytes may match the fill pattern
		if err := readAt(file, rest, p); err != nil {
			return false, err
		}

		b := rest[:min(int64(len(rest)), stop-p)]
		kind := b[typeOffset]
		size := headerSize + chunkLength(b)
		end := p + int64(size)
		// The cases are in order: each assumes that the chunk has passed those before it.
		switch {
		case end > blockEnd(p) || !validChunkType(kind): // the header is damaged
			return false, nil
		case end > unwritten: // the chunk is torn, unless its checksum matches for another length, so that its length is damaged
			return !lengthAltered(b) && !lengthAltered(rest), nil
		case size > len(b) || !checksumMatches(b[:size]): // the chunk was written completely, and is damaged
			return false, nil
		case endsRecord(kind): // the record is complete
			return false, nil
		}
		p = end
	}
	return p+headerSize > unwritten, nil // the next chunk's header is in the unwritten sectors, at least in part
}

// countFillBytes returns how many bytes of b, which was read at file offset at, match the fill pattern.
func countFillBytes(b []byte, at int64) (n int) {
	for i, c := range b {
		if c == fillByte(at+int64(i)) {
			n++
		}
	}
	return n
}

// readAt fills b from the file. Unlike ReadAt, it never returns io.EOF for a complete read.
func readAt(file io.ReaderAt, b []byte, at int64) error {
	n, err := file.ReadAt(b, at)
	if n == len(b) {
		return nil
	}
	return err
}
