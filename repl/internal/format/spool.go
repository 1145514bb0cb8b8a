package format

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
)

// spoolMemory is what a spool keeps in memory before it goes to a file.
const spoolMemory = 8 << 20

// Spool holds an answer whose length nobody knows until its end, such as the JSON of all allocations: the
// line must begin with whether it all went well. Past spoolMemory it lies in a temporary file without a
// name (REPL6).
type Spool struct {
	buf  bytes.Buffer
	file *os.File
	to   *bufio.Writer // the file: base64 comes in pieces of 1 KiB, and each would be a call of the system
}

// Write adds to the spool.
func (s *Spool) Write(p []byte) (int, error) {
	if s.file == nil && s.buf.Len()+len(p) > spoolMemory {
		f, err := os.CreateTemp("", "dmalloc-answer-*")
		if err != nil {
			return 0, fmt.Errorf("buffer long output: %w", err)
		}
		_ = os.Remove(f.Name()) // it lives as long as it is open, and no longer
		s.file, s.to = f, bufio.NewWriterSize(f, 1<<16)
		if _, err := s.to.Write(s.buf.Bytes()); err != nil {
			return 0, fmt.Errorf("buffer long output: %w", err)
		}
		s.buf = bytes.Buffer{}
	}
	if s.file == nil {
		return s.buf.Write(p)
	}
	n, err := s.to.Write(p)
	if err != nil {
		return n, fmt.Errorf("buffer long output: %w", err)
	}
	return n, nil
}

// CopyTo copies everything to w.
func (s *Spool) CopyTo(w io.Writer) error {
	if s.file == nil {
		_, err := w.Write(s.buf.Bytes())
		return err
	}
	if err := s.to.Flush(); err != nil {
		return fmt.Errorf("buffer long output: %w", err)
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(w, s.file)
	return err
}

// Close gives the file back.
func (s *Spool) Close() {
	if s != nil && s.file != nil {
		_ = s.file.Close()
	}
}
