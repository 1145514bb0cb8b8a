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
		if left < headerSize {
			b, at, left = append(b, zeros[:left]...), at+int64(left), blockSize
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
		b = append(append(b, 0, 0, 0, 0, byte(n), byte(n>>8), kind), record[:n]...)
		binary.LittleEndian.PutUint32(b[begin:], checksum(b[begin+6:]))
		if last {
			return b
		}
		record, at = record[n:], at+int64(headerSize+n)
	}
}

// ReadRecords calls each for every complete record in a file that was written with AppendRecord. It verifies the whole file
// first, so each is not called if the file is damaged. A torn tail is allowed (TANLOG3, TANLOG6).
func ReadRecords(path string, own Recognizer, each func(record []byte) error) error {
	f, size, err := new(checker).open(path)
	if err != nil {
		return fileError(path, err)
	}
	defer func() { _ = f.Close() }() // opened for reading only
	if _, err := (&scanner{r: io.NewSectionReader(f, 0, size), file: f, size: size, own: own}).scan(); err != nil {
		return fileError(path, err)
	}
	s := &scanner{r: io.NewSectionReader(f, 0, size), file: f, size: size, own: own, keepData: true, each: func(_, _ int64, record []byte) error { return each(record) }}
	if _, err = s.scan(); s.eachFailed {
		return err
	}
	return fileError(path, err)
}

// Dir returns the name of the directory that holds a replica's log files.
func Dir(shard, replica uint64) string {
	return "node-" + strconv.FormatUint(shard, 10) + "-" + strconv.FormatUint(replica, 10)
}
