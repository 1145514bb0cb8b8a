package owner

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"dmalloc/internal/server/company/owner/tanlog"
)

// appendJournalRecord appends a record with the given number of pieces, each of which holds one record of a log.
func appendJournalRecord(journal []byte, pieces int) []byte {
	var record []byte
	for range pieces {
		entry := tanlog.AppendRecord(nil, 0, bytes.Repeat([]byte{7}, 150))
		record = append(append(record, byte(len("1.log"))), "1.log"...)
		record = append(binary.AppendUvarint(append(record, 0), uint64(len(entry))), entry...)
	}
	return tanlog.AppendRecord(journal, int64(len(journal)), record)
}

// The records of the logs inside a torn record of the journal have valid checksums, but do not show that the journal goes on.
func TestTornJournalRecordIsNotDamage(t *testing.T) {
	t.Parallel()
	const sector = 512
	dir, fill := t.TempDir(), bytes.Repeat(tanlog.FillPattern(), 8192)
	read := func(image []byte) (start, salvage error) {
		if err := os.WriteFile(filepath.Join(dir, journalFile), image, 0o600); err != nil {
			t.Fatal(err)
		}
		_, salvage = readJournal(dir, true)
		return (&diskGuard{dir: dir}).replayJournal(false, 0), salvage
	}
	for _, pieces := range []int{2, 194} { // after 194, the next record crosses the end of a block
		synced := appendJournalRecord(nil, pieces)
		whole := appendJournalRecord(bytes.Clone(synced), 10)
		first := len(synced) / sector
		sectors := (len(whole)-1)/sector - first + 1
		lose := func(journal []byte, lost int) []byte {
			image := append(bytes.Clone(journal), fill[len(journal):]...)
			for i := range sectors {
				if from, to := max((first+i)*sector, len(synced)), (first+i+1)*sector; lost>>i&1 == 1 {
					copy(image[from:to], fill[from:])
				}
			}
			return image
		}
		for lost := range 1 << sectors {
			if err := errors.Join(read(lose(whole, lost))); err != nil {
				t.Fatalf("after %d pieces, sectors %b were not written: %v", pieces, lost, err)
			}
		}
		if err := errors.Join(read(whole[:(first+2)*sector])); err != nil {
			t.Errorf("after %d pieces, the file did not grow: %v", pieces, err)
		}
		for _, next := range []int{2, 300} { // in one chunk, and in several
			for _, lost := range []int{1, 2} {
				var damage *tanlog.DamageError
				if start, salvage := read(lose(appendJournalRecord(bytes.Clone(whole), next), lost)); !errors.As(start, &damage) || !errors.As(salvage, &damage) {
					t.Errorf("after %d pieces, sectors %b were lost before a record of %d pieces: %v, %v", pieces, lost, next, start, salvage)
				}
			}
		}
	}
}
