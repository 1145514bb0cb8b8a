package launcher

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gofrs/flock"
)

func TestOnlyAbandonedRootsAreRemoved(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	longAgo := time.Now().Add(-abandonedAfter - time.Hour)
	create := func(name, lock string, used time.Time) string {
		path := filepath.Join(tmp, name, lock)
		if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600), os.Chtimes(path, used, used)); err != nil {
			t.Fatal(err)
		}
		return path
	}

	abandoned := create("dmalloc-1", temporaryLock, longAgo)
	running := flock.New(create("dmalloc-2", temporaryLock, longAgo))
	defer running.Close()
	kept := []string{
		running.Path(),
		create("dmalloc-3", temporaryLock, time.Now()),
		create("dmalloc-persistent", "warden-a.lock", longAgo),
		create("elsewhere", temporaryLock, longAgo),
	}
	link := filepath.Join(tmp, "dmalloc-link")
	if err := errors.Join(running.Lock(), os.Symlink("elsewhere", link)); err != nil {
		t.Fatal(err)
	}

	// A link in the place of an earlier root may be another user's.
	root, _, err := makeRoot(agentRequest{Temp: true, Dir: link})
	if err != nil || root == link {
		t.Errorf("the root is %s (%v)", root, err)
	}
	if fileExists(filepath.Dir(abandoned)) {
		t.Error("the abandoned root remains")
	}
	for _, path := range kept {
		if !fileExists(path) {
			t.Errorf("%s was deleted", path)
		}
	}
}
