package snapshots

import (
	"path/filepath"
	"testing"

	"dmalloc/message"
)

const StoreDir = storeDir

func (s *Service) Copies() ([]message.Copy, error) { return s.listCopies() }

func (s *Service) CopyOf(id string) (message.Copy, error) { return s.copyOf(id) }

// Uploads returns the number of uploads in progress.
func (s *Service) Uploads() int {
	s.uploads.mu.Lock()
	defer s.uploads.mu.Unlock()
	return len(s.uploads.byToken)
}

// CloseStore closes the store and returns its directory. The service cannot reopen it before unlock.
func (s *Service) CloseStore(t *testing.T) (dir string, unlock func()) {
	t.Helper()
	s.mu.Lock()
	if err := s.opened.Close(); err != nil {
		s.mu.Unlock()
		t.Fatal(err)
	}
	s.opened = nil
	return filepath.Join(s.host.Dir(), storeDir), s.mu.Unlock
}
