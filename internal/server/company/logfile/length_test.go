package logfile

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// LOGFILE5: after every commit, the loss of even one byte is found. The length seldom has to be recorded.
func TestTruncationIsFoundAfterEveryCommit(t *testing.T) {
	for name, cached := range map[string]bool{"direct": false, "through the page cache": true} {
		t.Run(name, func(t *testing.T) {
			j, files, _ := newJournalWithLogs(t, t.TempDir(), 5)
			if cached {
				check(t, j.file.switchToCached())
			}
			copied, lengths := filepath.Join(t.TempDir(), "journal"), map[int64]bool{}
			for round := range 60 {
				size := []int{10, 700, 5000, maxPiece}[round%4]
				appendAll(t, j, files, size, size, size, size, size)
				if j.recorded == 0 {
					continue // the logs have synced themselves
				}
				lengths[j.recorded] = true
				check(t, CheckLength(j.path))
				info, err := os.Stat(j.path)
				check(t, err)
				record, err := os.ReadFile(j.path + nextSuffix)
				check(t, err, os.WriteFile(copied+nextSuffix, record, 0o600), os.WriteFile(copied, nil, 0o600), os.Truncate(copied, info.Size()-1))
				if short := (*LengthError)(nil); !errors.As(CheckLength(copied), &short) {
					t.Fatalf("round %d: a journal without its last byte passes", round)
				}
			}
			if writes := j.Commits().Writes; writes < 30 || len(lengths) < 2 || len(lengths) > 10 {
				t.Errorf("%d writes of the journal recorded %d lengths", writes, len(lengths))
			}
			for _, f := range files {
				check(t, f.Close())
			}
			check(t, j.Close(), CheckLength(j.path))
			if _, err := os.Stat(j.path + nextSuffix); err == nil {
				t.Error("a length is left after a clean stop")
			}
		})
	}
}

// A journal that is left for the next start after a failure must not look truncated.
func TestFailedJournalKeepsItsLength(t *testing.T) {
	j, files, _ := newJournalWithLogs(t, t.TempDir(), 2)
	if files[0].(*logFile).cached {
		t.Skip("this file system has no direct writes")
	}
	appendAll(t, j, files, 10, 10)
	j.failed = syscall.EIO
	_ = errors.Join(j.Close(), files[0].Close(), files[1].Close())
	check(t, CheckLength(j.path))
}

func FuzzLength(f *testing.F) {
	f.Add(lengthRecord(20480))
	f.Add(make([]byte, lengthRecordSize))
	f.Add(lengthRecord(20480)[:11])
	f.Fuzz(func(t *testing.T, b []byte) {
		length, ok := parseLength(b)
		if !ok || length == 0 {
			return
		}
		for bit := range 8 * len(b) {
			altered := lengthRecord(length)
			altered[bit/8] ^= 1 << (bit % 8)
			if got, ok := parseLength(altered); ok {
				t.Errorf("length %d with bit %d flipped is read as %d", length, bit, got)
			}
		}
	})
}
