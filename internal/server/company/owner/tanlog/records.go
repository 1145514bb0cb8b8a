package tanlog

import (
	"errors"
	"io"
	"os"
	"slices"
)

// Record locates the Raft entries from First to Last. They are in the record of File that begins at Offset, which may also hold
// later entries that have been overwritten.
type Record struct {
	File        string
	Offset      int64
	First, Last uint64
}

// addRecords appends the records of an older log file to newer, the records of the later files. file is in ascending order, but
// newer and the result are in descending order. A Raft leader can overwrite the end of a log, so the newer files may repeat an
// index. addRecords leaves out such overwritten entries.
func addRecords(newer, file []Record) []Record {
	for _, r := range slices.Backward(file) {
		if n := len(newer); n > 0 {
			if r.First >= newer[n-1].First { // all of its entries were overwritten
				continue
			}
			r.Last = min(r.Last, newer[n-1].First-1)
		}
		newer = append(newer, r)
	}
	return newer
}

var errEnough = errors.New("the caller needs no more records")

// SequenceReader reads records. It keeps its buffer between calls, because records can be several MiB long.
type SequenceReader struct{ buffer []byte }

// Read calls each for the given records in order, until it returns false. They must be in one file, in ascending order. It
// reads the file once, and verifies the checksums. data is valid only during the call.
func (q *SequenceReader) Read(records []Record, each func(r Record, data []byte) (more bool)) error {
	first := records[0]
	f, err := os.Open(first.File)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // opened for reading only

	// A scan starts at the boundary of a block, and skips ahead to the offset in its field end.
	base := blockStart(first.Offset)
	s := &scanner{
		r:        io.NewSectionReader(f, base, 1<<62), // up to the end of the file
		keepData: true,
		base:     base,
		end:      first.Offset,
		data:     q.buffer[:0],
	}
	defer func() { q.buffer = s.data }()
	s.each = func(begin, _ int64, data []byte) error {
		if begin != records[0].Offset {
			return nil // a record without entries, or with overwritten ones
		}
		r := records[0]
		records = records[1:]
		more := each(r, data)
		if !more || len(records) == 0 {
			return errEnough
		}
		return nil
	}

	_, err = s.scan()
	if errors.Is(err, errEnough) {
		return nil
	}
	if err != nil {
		return fileError(first.File, err)
	}
	// The file has ended before the next wanted record.
	return damagef(first.File, records[0].Offset, "no record begins at this offset")
}
