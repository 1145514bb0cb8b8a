package logfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"dmalloc/internal/server/faults/powerfs"
)

// ErrMismatch means that a journal does not match its logs.
var ErrMismatch = errors.New("the journal does not match the logs")

// Replay copies the records of a journal back into its logs. It is idempotent, so an interrupted replay can be repeated.
type Replay struct {
	Dir string                 // the journal's directory
	Log func(path string) bool // as in Options

	files map[string]*replayed // the logs met so far, by name; a nil value means that the log has been deleted
}

// replayed is a log that a Replay has opened.
type replayed struct {
	*powerfs.File
	size int64
}

// Record replays one record.
func (r *Replay) Record(record []byte) error {
	pieces, err := Pieces(record)
	if err != nil {
		return err
	}
	for _, p := range pieces {
		f, err := r.file(p.Name)
		switch {
		case err != nil:
			return err
		case f == nil:
			continue
		case p.At > f.size:
			return fmt.Errorf("%w: %s ends at offset %d, but the journal continues at offset %d", ErrMismatch, p.Name, f.size, p.At)
		}
		if _, err := f.WriteAt(p.Bytes, p.At); err != nil {
			return err
		}
		f.size = max(f.size, p.At+int64(len(p.Bytes)))
	}
	return nil
}

// file opens a log, and returns nil if it does not exist. Detecting a wrongly missing log is left to the check of the logs.
func (r *Replay) file(name string) (*replayed, error) {
	if f, known := r.files[name]; known {
		return f, nil
	}
	path := filepath.Join(r.Dir, name)
	if !filepath.IsLocal(name) || !r.Log(path) {
		return nil, fmt.Errorf("%w: %q is not a log file", ErrMismatch, name)
	}

	if r.files == nil {
		r.files = map[string]*replayed{}
	}
	f, err := powerfs.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		r.files[name] = nil
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r.files[name] = &replayed{f, info.Size()}
	return r.files[name], nil
}

// Close syncs and closes the replayed logs.
func (r *Replay) Close() (err error) {
	for _, f := range r.files {
		if f != nil {
			err = errors.Join(err, f.Sync(), f.Close())
		}
	}
	return err
}

// Pieces returns the writes that a record of a journal holds. They share its memory.
func Pieces(record []byte) ([]Piece, error) {
	pieces, ok := parsePieces(record)
	if !ok {
		return nil, fmt.Errorf("%w: a journal record is malformed", ErrMismatch)
	}
	return pieces, nil
}

func parsePieces(record []byte) (all []Piece, ok bool) {
	d := pieceDecoder{rest: record}
	for len(d.rest) > 0 {
		var p Piece
		p.Name = string(d.bytes())
		p.At = int64(d.number(math.MaxInt64 / 2)) // the limit keeps the piece's end from overflowing
		p.Bytes = d.bytes()
		all = append(all, p)
	}
	return all, !d.malformed
}

// pieceDecoder reads the fields of a journal record. After a malformed field, it discards the rest and returns zero values.
type pieceDecoder struct {
	rest      []byte
	malformed bool
}

func (d *pieceDecoder) fail() {
	d.rest = nil
	d.malformed = true
}

// number reads a varint that must not exceed limit.
func (d *pieceDecoder) number(limit uint64) uint64 {
	x, n := binary.Uvarint(d.rest)
	if n <= 0 || x > limit {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return x
}

// bytes reads a length, and then that many bytes.
func (d *pieceDecoder) bytes() []byte {
	n := d.number(math.MaxInt32)
	if n > uint64(len(d.rest)) {
		d.fail()
		return nil
	}
	field := d.rest[:n]
	d.rest = d.rest[n:]
	return field
}
