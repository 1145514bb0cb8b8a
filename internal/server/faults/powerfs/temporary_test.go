package powerfs

import (
	"errors"
	"os"
	"testing"

	"dmalloc/internal/sys/platform"
)

func newTemporaryMachine(t *testing.T) *machine {
	m := &machine{t: t, dir: t.TempDir()}
	m.disk = WatchTemporary(m.dir)
	t.Cleanup(m.disk.Close)
	return m
}

// POWERFS6
func TestOnlyTemporaryDataGetsTheCheaperSync(t *testing.T) {
	cheap := 0
	syncTemporary = func(uintptr, func() error) error { cheap++; return nil }
	t.Cleanup(func() { syncTemporary = platform.SyncTemporary })
	for _, c := range []struct {
		name string
		m    *machine
		want int
	}{{"temporary", newTemporaryMachine(t), 5}, {"persistent", newMachine(t), 0}, {"untracked", &machine{t: t, dir: t.TempDir()}, 0}} {
		m, ordinary := c.m, false
		cheap = 0
		f := m.open("log", os.O_RDWR|os.O_CREATE)
		m.must(f.Sync())
		m.must(TrackerOf(f).Sync(func() error { ordinary = true; return nil }))
		m.must(Sync(m.dir))
		m.must(ReplaceFile(m.path("identity"), nil)) // the file and its directory
		if cheap != c.want || ordinary != (c.want == 0) {
			t.Errorf("%s data: %d cheaper syncs, want %d; the ordinary sync ran: %v", c.name, cheap, c.want, ordinary)
		}
		m.must(f.Close())
		if err := f.Sync(); !errors.Is(err, os.ErrClosed) {
			t.Errorf("%s data: the sync of a closed file returned %v", c.name, err)
		}
	}
}
