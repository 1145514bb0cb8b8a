package format

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
)

// spoolMemory is how many bytes a Spool keeps in memory before it spills to a file.
const spoolMemory = 8 << 20

// Spool buffers output of unknown length that cannot be printed yet. For example, a line of JSON must begin with the command's
// status, which is known only after all rows. Beyond spoolMemory, it uses an unlinked temporary file, so that memory stays
// bounded.
type Spool struct {
	buf        bytes.Buffer
	file       *os.File
	fileWriter *bufio.Writer // buffers the file, because base64 arrives in writes of 1 KiB
}

// Write adds to the spool.
func (s *Spool) Write(p []byte) (int, error) {
	if s.file == nil && s.buf.Len()+len(p) > spoolMemory {
		if err := s.spill(); err != nil {
			return 0, fmt.Errorf("buffer long output: %w", err)
		}
	}
	if s.file == nil {
		return s.buf.Write(p)
	}

	n, err := s.fileWriter.Write(p)
	if err != nil {
		return n, fmt.Errorf("buffer long output: %w", err)
	}
	return n, nil
}

// spill moves the contents from memory to a temporary file.
func (s *Spool) spill() error {
	f, err := os.CreateTemp("", "dmalloc-answer-*")
	if err != nil {
		return err
	}
	_ = os.Remove(f.Name()) // the file exists only while it is open

	s.file = f
	s.fileWriter = bufio.NewWriterSize(f, 1<<16)
	if _, err := s.fileWriter.Write(s.buf.Bytes()); err != nil {
		return err
	}
	s.buf = bytes.Buffer{}
	return nil
}

// CopyTo copies everything to w.
func (s *Spool) CopyTo(w io.Writer) error {
	if s.file == nil {
		_, err := w.Write(s.buf.Bytes())
		return err
	}
	if err := s.fileWriter.Flush(); err != nil {
		return fmt.Errorf("buffer long output: %w", err)
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(w, s.file)
	return err
}

// Close releases the temporary file.
func (s *Spool) Close() {
	if s != nil && s.file != nil {
		_ = s.file.Close()
	}
}
