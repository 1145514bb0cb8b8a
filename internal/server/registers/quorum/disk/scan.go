package disk

import (
	"bytes"
	"fmt"
	"hash/crc32"
)

// Open scans every segment, group by group, to verify it and to rebuild the index. If the scan meets invalid data, it must tell
// two cases apart (DISK3). A torn write is a last group that a crash has left incomplete; it was never acknowledged, and may be
// dropped. Damage affects data that had been synced, and makes Open fail. Data is known to have been synced if the manifest
// covers it, or if the header of a later group or mark follows it.
//
// scan calls scanGroup for one group after another. That stops at the end of the file, at a mark, or at a flaw, which is invalid
// data whose cause is not yet known. classifyTail then judges what follows a mark or a flaw.

// scanReader is a buffered reader for scanning a file from start to end.
type scanReader struct {
	file  file
	size  int64
	buf   []byte
	start int64 // offset of buf in the file
}

// at returns n bytes at offset, or fewer at the end of the file. They are valid until the next call.
func (w *scanReader) at(offset int64, n int) ([]byte, error) {
	n = int(min(int64(n), w.size-offset))
	if n <= 0 {
		return nil, nil
	}

	from := offset - w.start
	to := from + int64(n)
	if from >= 0 && to <= int64(len(w.buf)) {
		return w.buf[from:to], nil
	}

	// Refill the buffer from offset on.
	remaining := w.size - offset
	want := int(min(int64(max(n, scanBuffer)), remaining))
	if cap(w.buf) < want {
		w.buf = make([]byte, want)
	}
	w.buf = w.buf[:want]
	w.start = offset
	if _, err := w.file.ReadAt(w.buf, offset); err != nil {
		w.buf = w.buf[:0]
		return nil, err
	}
	return w.buf[:n], nil
}

// scannedRecord is a record with its offset in the segment.
type scannedRecord struct {
	record
	offset int64
}

// scan reads all groups of a segment whose header has been parsed, calls each for their records, and advances s.seal to their
// end. known is the end that the manifest records, and the segment must reach it. exact is true for a sealed segment, which must
// also end there. Only the newest segment may continue past known. If it ends in a torn write, torn describes that.
func (s *segment) scan(w *scanReader, known seal, exact bool, each func(scannedRecord)) (torn string, err error) {
	// s.seal is the scan's position. Its fields are s.End (the offset), s.Seq (the number of groups so far) and s.Sum (the last
	// group's checksum). scanGroup advances it, and sets s.marked when it finds a mark, after which no group may follow.
	reached := s.seal == known // the scan has got as far as the manifest says
	for s.End < w.size && !s.marked {
		flaw, err := s.scanGroup(w, each)
		switch {
		case err != nil:
			return "", readError(s.path, s.End, err)
		case flaw != nil:
			mayBeTorn := reached && !exact
			return s.classifyTail(w, flaw, mayBeTorn)
		}
		reached = reached || s.seal == known
	}

	// The scan has stopped at the end of the file, or at a mark.
	switch {
	case !reached:
		return "", damagef(s.path, s.End,
			"the file ends, but its recorded contents reach offset %d: it is truncated or an outdated copy", known.End)
	case exact && (s.seal != known || s.marked):
		return "", damagef(s.path, known.End, "unexpected data after the end of a sealed segment")
	case s.marked:
		const mayBeTorn = true // the scan has passed known, and this is the newest segment
		return s.classifyTail(w, nil, mayBeTorn)
	}
	return "", nil
}

// scanGroup reads the group or mark at s.End, and advances the seal past a group. If there is no valid one, flaw says why. A flaw
// may be a torn write, whereas err is always fatal.
func (s *segment) scanGroup(w *scanReader, each func(scannedRecord)) (flaw, err error) {
	b, err := w.at(s.End, groupHeader)
	if err != nil {
		return nil, err
	}
	g, flaw := parseGroup(b, s.nonce, s.End)
	switch {
	case flaw != nil:
		return flaw, nil
	case g.seq != s.Seq+1 || g.prev != s.Sum: // a valid header that does not continue the chain cannot come from a torn write
		return nil, damagef(s.path, s.End, "found group %d instead of the successor of group %d", g.seq, s.Seq)
	}

	s.manifest = max(s.manifest, g.manifest) // a serial number, by which Open detects an outdated manifest
	switch {
	case g.isMark():
		s.marked = true
		return nil, nil
	case g.length > maxBody:
		return errLarge, nil
	}

	body, err := w.at(s.End+groupHeader, int(g.length))
	if err != nil {
		return nil, err
	}
	if len(body) < int(g.length) {
		return errGroupShort, nil
	}
	if crc32.Checksum(body, castagnoli) != g.bodySum {
		return errGroupBody, nil
	}

	// The group is intact. Advance past it, and report its records.
	begin := s.End + groupHeader
	s.seal = seal{End: begin + int64(g.length), Seq: g.seq, Sum: g.sum}
	err = g.records(body, func(r record, at int) {
		each(scannedRecord{record: r, offset: begin + int64(at)})
	})
	if err != nil {
		return nil, damagef(s.path, begin, "%v, although the group's checksum is valid", err)
	}
	return nil, nil
}

// classifyTail decides whether the data after s.End is a torn write or damage (DISK3). flaw is the reason that the scan stopped,
// or nil if it stopped at a mark. mayBeTorn is true if s.End is past everything that the manifest records as synced.
//
// It returns a description of a torn write, an error for damage, and neither for a segment that simply ends with a mark.
func (s *segment) classifyTail(w *scanReader, flaw error, mayBeTorn bool) (string, error) {
	later, err := s.findLaterGroup(w)
	switch {
	case err != nil:
		return "", readError(s.path, s.End, err)
	case flaw == nil && later < 0: // a mark, and no group after it
		return "", nil
	case flaw == nil:
		flaw = errNoGroup // a mark is in the place where a later group shows that a group should be
	}

	switch {
	case later >= 0:
		return "", damagef(s.path, s.End, "%v, and a later group starts at offset %d", flaw, later)
	case !mayBeTorn:
		return "", damagef(s.path, s.End, "%v, in data that was already synced", flaw)
	}
	return fmt.Sprintf("%v, at the end of the file", flaw), nil
}

// findLaterGroup searches the rest of the file for the header of a group that is later than the one expected at s.End. Such a
// header proves that the expected group was synced. It returns the header's offset, or -1.
func (s *segment) findLaterGroup(w *scanReader) (int64, error) {
	for offset := s.End; offset < w.size; {
		b, err := w.at(offset, scanBuffer)
		if err != nil {
			return -1, err
		}

		// Try each occurrence of the magic string. It may also occur inside a value, but then the header's checksum is invalid.
		for at := 0; ; at++ {
			next := bytes.Index(b[at:], []byte(groupMagic))
			if next < 0 {
				break
			}
			at += next
			g, flaw := parseGroup(b[at:], s.nonce, offset+int64(at))
			if flaw == nil && g.seq > s.Seq+1 {
				return offset + int64(at), nil
			}
		}

		if len(b) < scanBuffer {
			break
		}
		offset += int64(len(b)) - groupHeader + 1 // overlap, because a header may span two reads
	}
	return -1, nil
}
