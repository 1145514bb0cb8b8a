package spool

import (
	"bytes"
	"fmt"
	"io"
	"os"
)

// fileMemory is how much a File keeps in memory.
const fileMemory = 1 << 20

// File is an append-only sequence of bytes. The zero value is empty. It must be closed.
type File struct {
	memory []byte
	file   *os.File
	named  bool // the file could not be removed while it is open
	size   int64
}

// Write appends p. It does not buffer.
func (f *File) Write(p []byte) (int, error) {
	if f.file == nil && len(f.memory)+len(p) <= fileMemory {
		f.memory, f.size = append(f.memory, p...), f.size+int64(len(p))
		return len(p), nil
	}
	if f.file == nil {
		file, err := os.CreateTemp("", "dmalloc-spool-*")
		if err != nil {
			return 0, explain(err)
		}
		f.file, f.named = file, os.Remove(file.Name()) != nil
		if _, err := file.Write(f.memory); err != nil {
			return 0, explain(err)
		}
		f.memory = nil
	}
	n, err := f.file.Write(p)
	if f.size += int64(n); err != nil {
		return n, explain(err)
	}
	return n, nil
}

func explain(err error) error {
	return fmt.Errorf("cannot write a temporary file: %w; set TMPDIR to a writable directory with enough space", err)
}

// Size returns the number of bytes written.
func (f *File) Size() int64 { return f.size }

// Section returns a reader of n bytes that begin at an offset.
func (f *File) Section(offset, n int64) *io.SectionReader {
	if f.file == nil {
		return io.NewSectionReader(bytes.NewReader(f.memory), offset, n)
	}
	return io.NewSectionReader(f.file, offset, n)
}

// Close releases the bytes, and leaves the File empty.
func (f *File) Close() {
	if f.file != nil {
		_ = f.file.Close() // nothing in it is needed any more
		if f.named {
			_ = os.Remove(f.file.Name())
		}
	}
	*f = File{}
}
