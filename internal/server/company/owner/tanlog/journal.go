package tanlog

import (
	"encoding/binary"
	"io"
	"strconv"
)

// AppendRecord appends to b the encoding of a record that will be written at offset at of a file. It lets the journal of package
// logfile use tan's record format, and so the same checks.
func AppendRecord(b []byte, at int64, record []byte) []byte {
	for first := true; ; first = false {
		left := int(blockSize - at%blockSize)
		if left < headerSize { // no header fits, so pad the block
			b = append(b, zeros[:left]...)
			at += int64(left)
			left = blockSize
		}

		n := min(len(record), left-headerSize)
		last := n == len(record)
		kind := byte(middleChunk)
		switch {
		case first && last:
			kind = fullChunk
		case first:
			kind = firstChunk
		case last:
			kind = lastChunk
		}

		begin := len(b)
		b = append(b, 0, 0, 0, 0, byte(n), byte(n>>8), kind) // the header, still without its checksum
		b = append(b, record[:n]...)
		binary.LittleEndian.PutUint32(b[begin:], checksum(b[begin+typeOffset:]))
		if last {
			return b
		}
		record = record[n:]
		at += int64(headerSize + n)
	}
}

// ReadRecords calls each for every complete record in a file that was written with AppendRecord. It verifies the whole file
// first, so each is not called if the file is damaged. A torn tail is allowed (TANLOG3, TANLOG6). For own, see Recognizer.
func ReadRecords(path string, own Recognizer, each func(record []byte) error) error {
	f, size, err := new(checker).open(path)
	if err != nil {
		return fileError(path, err)
	}
	defer func() { _ = f.Close() }() // opened for reading only

	verifier := &scanner{r: io.NewSectionReader(f, 0, size), file: f, size: size, own: own}
	if _, err := verifier.scan(); err != nil {
		return fileError(path, err)
	}

	s := &scanner{r: io.NewSectionReader(f, 0, size), file: f, size: size, own: own}
	return s.eachRecord(path, each)
}

// eachRecord scans the file at path, and calls each with the data of every record. An error from each is returned as it is.
func (s *scanner) eachRecord(path string, each func(record []byte) error) error {
	s.keepData = true
	s.each = func(_, _ int64, record []byte) error { return each(record) }
	_, err := s.scan()
	if s.eachFailed {
		return err
	}
	return fileError(path, err)
}

// Dir returns the name of the directory that holds a replica's log files.
func Dir(shard, replica uint64) string {
	return "node-" + strconv.FormatUint(shard, 10) + "-" + strconv.FormatUint(replica, 10)
}
