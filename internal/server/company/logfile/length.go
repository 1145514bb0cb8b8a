package logfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"dmalloc/internal/server/faults/powerfs"
)

// A truncated journal looks valid: even an empty journal is normal, after a clean shutdown. So the journal's length is recorded
// in a second file, and a new length is durable before any data beyond the old one is acknowledged (LOGFILE5). The journal grows
// in steps of preallocated space, so this costs about 14 extra syncs per 8 MiB.
//
// The second file is the one that will become the next journal. Journal.reset truncates it and renames it over the old journal,
// so a recorded length never outlives the journal that it describes.
//
// The second file contains:
//
//	8 bytes  length of the journal, little-endian
//	4 bytes  CRC-32 (IEEE) of the length
const (
	nextSuffix       = ".new"
	lengthRecordSize = 12
)

// A LengthError means that a journal is shorter than it was, or that its recorded length is damaged.
type LengthError struct {
	File   string
	Offset int64
	Why    string
}

func (e *LengthError) Error() string { return e.File + ": " + e.Why }

func lengthRecord(length int64) []byte {
	b := binary.LittleEndian.AppendUint64(nil, uint64(length))
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// parseLength reads a length record. A crash during its first write can leave it empty or zeroed, which means 0.
func parseLength(b []byte) (length int64, ok bool) {
	if len(b) == 0 || string(b) == string(make([]byte, lengthRecordSize)) {
		return 0, true
	}
	if len(b) != lengthRecordSize {
		return 0, false
	}
	length = int64(binary.LittleEndian.Uint64(b))
	return length, length >= 0 && string(b) == string(lengthRecord(length))
}

// recordLength makes the journal's length durable, if it has changed. The journal itself must be durable already.
func (j *Journal) recordLength() error {
	length := j.file.length()
	if length == j.recorded {
		return nil
	}

	f, err := powerfs.OpenFile(j.path+nextSuffix, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(lengthRecord(length), 0) // within one sector, so it cannot be torn
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil && j.recorded == 0 { // the file is new
		err = powerfs.Sync(filepath.Dir(j.path))
	}
	if err == nil {
		j.recorded = length
	}
	return err
}

// CheckLength returns a *LengthError if the journal at path has been truncated. A journal without a recorded length passes.
func CheckLength(path string) error {
	record, err := os.ReadFile(path + nextSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	want, ok := parseLength(record)
	if !ok {
		return &LengthError{path + nextSuffix, 0, "the recorded length of the journal is damaged"}
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &LengthError{path, 0, "the file is missing"}
	case err == nil && info.Size() < want:
		return &LengthError{path, info.Size(), fmt.Sprintf("the file was truncated: it had %d bytes", want)}
	}
	return err
}
