package snapshots

import (
	"path/filepath"
	"testing"

	"dmalloc/message"
)

const StoreDir = albumDir

func (a *Service) Copies() ([]message.Copy, error) { return a.copies() }

func (a *Service) CopyOf(id string) (message.Copy, error) { return a.copyOf(id) }

// Uploads returns the number of uploads in progress.
func (a *Service) Uploads() int {
	a.loads.mu.Lock()
	defer a.loads.mu.Unlock()
	return len(a.loads.all)
}

// CloseStore closes the store and returns its directory. The service cannot reopen it before unlock.
func (a *Service) CloseStore(t *testing.T) (dir string, unlock func()) {
	t.Helper()
	a.mu.Lock()
	if err := a.files.Close(); err != nil {
		a.mu.Unlock()
		t.Fatal(err)
	}
	a.files = nil
	return filepath.Join(a.host.Dir(), albumDir), a.mu.Unlock
}
