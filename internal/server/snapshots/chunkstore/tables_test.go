package chunkstore

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/message"
)

// storeWithTable returns a store on the disk, and the path of a table of its index.
func storeWithTable(t *testing.T) (*Store, string) {
	dir := t.TempDir()
	s, err := Open(Config{Dir: dir})
	succeed(t, err)
	t.Cleanup(func() { succeed(t, s.Close()) })
	commitPages(t, s, "a", 1)
	return s, filepath.Join(dir, s.db.tableFiles()[0])
}

func TestScrubVerifiesTheIndexBehindTheCache(t *testing.T) {
	s, path := storeWithTable(t)
	succeed(t, s.Scrub(unpaced))

	data, err := os.ReadFile(path)
	succeed(t, err)
	data[40] ^= 1
	succeed(t, os.WriteFile(path, data, 0o600))
	if err := s.Scrub(unpaced); message.CodeOf(err) != message.Corrupt {
		t.Errorf("Scrub = %v, want Corrupt", err)
	}
	if s.Losses() == 0 {
		t.Error("the store has announced no loss, want one")
	}
}

func TestChecksumsCoverTheWholeTable(t *testing.T) {
	_, path := storeWithTable(t)
	data, err := os.ReadFile(path)
	succeed(t, err)

	const stride = 7
	for at := 0; at < len(data); at += stride {
		data[at] ^= 1
		if verifyChecksums(t.Context(), vfs.NewMemFile(data)) == nil {
			t.Errorf("a flipped bit at byte %d of %d passed the verification, want an error", at, len(data))
		}
		data[at] ^= 1
	}
	succeed(t, verifyChecksums(t.Context(), vfs.NewMemFile(data)))
}
