package transfer

import (
	"context"
	"fmt"
	"io"
	"io/fs"

	"dmalloc/internal/sys/spool"
	"dmalloc/message"
)

// source is the input of an import, which may have to be read several times.
type source struct {
	ctx      context.Context
	progress func(string)
	data     *io.SectionReader // the whole input; open sets it
	copy     spool.File        // holds the input if it cannot be read in place
}

// seekableReader is an input that can be read several times without a copy.
type seekableReader interface {
	io.ReaderAt
	io.Seeker
}

// open uses a regular file or a buffer in place, and copies anything else to a temporary file.
func (s *source) open(r io.Reader) error {
	if at, ok := r.(seekableReader); ok && isRegular(r) {
		begin, err := at.Seek(0, io.SeekCurrent)
		if err != nil {
			return err
		}
		end, err := at.Seek(0, io.SeekEnd)
		s.data = io.NewSectionReader(at, begin, end-begin)
		return err
	}

	if known, ok := r.(interface{ Len() int }); ok { // refuse before a long upload
		if err := s.copy.Account.Check(int64(known.Len())); err != nil {
			return err
		}
	}
	received := func(n int64) string { return message.RoughSize(uint64(n)) + " received" }
	_, err := io.Copy(&s.copy, &reporter{source: s, r: r, report: received})
	s.data = s.copy.Section(0, s.copy.Size())
	return err
}

// isRegular returns false for a file that is not known to be regular, such as a pipe, and true for any other reader.
func isRegular(r io.Reader) bool {
	f, ok := r.(fs.File)
	if !ok {
		return true
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

// pass returns a reader from the beginning. doing names the pass in reports of progress.
func (s *source) pass(doing string) io.Reader {
	size := s.data.Size()
	percentage := func(n int64) string {
		return fmt.Sprintf("%s, %d%%", doing, 100*n/max(size, 1))
	}
	return &reporter{source: s, r: io.NewSectionReader(s.data, 0, size), report: percentage}
}

// reporter is a reader that reports its progress, and fails once the context has ended.
type reporter struct {
	*source
	r      io.Reader
	n      int64                // the bytes read so far
	report func(n int64) string // formats a report of progress
}

func (r *reporter) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	if err := stopped(r.ctx); err != nil {
		return 0, err
	}
	r.n += int64(n)
	r.progress(r.report(r.n))
	return n, err
}
