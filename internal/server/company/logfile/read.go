package logfile

import (
	"io"
	"os"

	"github.com/lni/vfs"
)

// logReader reads a log that is open for appending. It stops where the log ended when the reader was opened, because preallocated
// space may follow.
type logReader struct {
	vfs.File
	at, end int64
}

func (r *logReader) Read(p []byte) (int, error) {
	n, err := r.ReadAt(p, r.at)
	r.at += int64(n)
	if n > 0 {
		err = nil // the next Read returns it
	}
	return n, err
}

func (r *logReader) ReadAt(p []byte, at int64) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if at >= r.end {
		return 0, io.EOF
	}
	part := p[:min(int64(len(p)), r.end-at)]
	n, err := r.File.ReadAt(part, at)
	if err == nil && n < len(p) {
		err = io.EOF
	}
	return n, err
}

func (r *logReader) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += r.at
	case io.SeekEnd:
		offset += r.end
	}
	if offset < 0 {
		return 0, os.ErrInvalid
	}
	r.at = offset
	return offset, nil
}

func (r *logReader) Stat() (os.FileInfo, error) {
	info, err := r.File.Stat()
	if err == nil {
		info = sizedInfo{info, r.end}
	}
	return info, err
}

// sizedInfo is an os.FileInfo with a different size.
type sizedInfo struct {
	os.FileInfo
	size int64
}

func (s sizedInfo) Size() int64 { return s.size }
