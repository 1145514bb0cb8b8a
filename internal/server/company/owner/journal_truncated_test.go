package owner

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
)

// A journal that has lost its end may have lost acknowledged changes. The node refuses it at every start.
func TestTruncatedJournalIsRefused(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	dir := t.TempDir()
	h, all, _ := openMany(t, dir, false)
	defer h.Close()
	writeUntilSharedSync(t, h, all)
	info, err := os.Stat(filepath.Join(dir, journalFile))
	must(t, err)
	for _, length := range []int64{0, 1, 40, 4096, info.Size() - 1} {
		cfg := singleNodeConfig(copyAsIfKilled(t, dir))
		cfg.HasJournal = true
		must(t, os.Truncate(filepath.Join(cfg.Dir, journalFile), length))
		for start := range 2 {
			h, err := Open(cfg)
			if err == nil {
				h.Close()
			}
			if !isDamage(err) || !strings.Contains(err.Error(), "truncated") {
				t.Errorf("start %d with %d of %d bytes of the journal: %v", start+1, length, info.Size(), err)
			}
		}
	}
}
