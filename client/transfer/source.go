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
	data     *io.SectionReader
	copy     spool.File
}

// open uses a regular file or a buffer in place, and copies anything else to a temporary file.
func (s *source) open(r io.Reader) error {
	if at, ok := r.(interface {
		io.ReaderAt
		io.Seeker
	}); ok && isRegular(r) {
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
	_, err := io.Copy(&s.copy, &reporter{source: s, r: r, report: func(n int64) string { return message.RoughSize(uint64(n)) + " received" }})
	s.data = s.copy.Section(0, s.copy.Size())
	return err
}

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
	return &reporter{source: s, r: io.NewSectionReader(s.data, 0, size), report: func(n int64) string {
		return fmt.Sprintf("%s, %d%%", doing, 100*n/max(size, 1))
	}}
}

// reporter reports the progress of a reader, and ends it with the context.
type reporter struct {
	*source
	r      io.Reader
	n      int64
	report func(n int64) string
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
