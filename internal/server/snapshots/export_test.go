package snapshots

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/store"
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
	defer s.holdQuerySlots()()
	s.mu.Lock()
	if err := s.opened.Close(); err != nil {
		s.mu.Unlock()
		t.Fatal(err)
	}
	s.opened = nil
	return filepath.Join(s.host.Dir(), storeDir), s.mu.Unlock
}

// holdQuerySlots waits for the queries that are running, which may be using the store, and admits no others until release.
func (s *Service) holdQuerySlots() (release func()) {
	const slots = 8 // of a node
	released, got := make(chan struct{}), make(chan bool, 2*slots)
	for held := 0; held < slots; {
		m := message.New(message.KEPT)
		s.host.Slow(m, func(*message.Message) { got <- false }, time.Minute, func(context.Context) (*message.Message, error) {
			got <- true
			<-released
			return m.Answer(message.Done, ""), nil
		})
		if <-got {
			held++
		} else {
			time.Sleep(time.Millisecond)
		}
	}
	return func() {
		close(released)
		for range slots {
			<-got
		}
	}
}

// pausedHost has a store of its own, and calls beforeRead when the service is about to read the directory.
type pausedHost struct {
	service.Host
	dir        string
	beforeRead func()
}

func (h *pausedHost) Dir() string { return h.dir }

func (h *pausedHost) Heap() *client.Heap {
	h.beforeRead()
	return h.Host.Heap()
}

// SurvivesCollection stores an unlisted snapshot in a new store and collects garbage. If storeAgain is set, the snapshot
// is stored again and listed after the collector has selected it, too late for the collector's read of the directory.
func (s *Service) SurvivesCollection(t *testing.T, manifest []byte, storeAgain bool) bool {
	t.Helper()
	id := manifestChunk(manifest).Name().String()
	host := &pausedHost{Host: s.host, dir: t.TempDir()}
	fresh := New(host, s.cfg)
	defer fresh.close()
	store := func() {
		if _, err := fresh.commitSnapshot(t.Context(), manifest, 0, 0); err != nil {
			t.Fatal(err)
		}
		fresh.learn(&message.Directory{Snapshots: []message.Snapshot{{ID: id}}})
	}
	store()
	host.beforeRead = func() {
		if storeAgain {
			store()
		}
	}
	if err := fresh.collectGarbage(fresh.opened, s.host.Directory()); err != nil {
		t.Fatal(err)
	}
	_, found, err := fresh.opened.Label(snapshotPrefix + id)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// Commit stores a manifest, as the client's last request before it lists the snapshot does.
func (s *Service) Commit(ctx context.Context, manifest []byte) (message.Copy, error) {
	return s.commitSnapshot(ctx, manifest, 0, 0)
}

// Collect runs a garbage collection and returns the labels that remain.
func (s *Service) Collect() ([]store.Label, error) {
	st, err := s.openStore()
	if err == nil {
		err = s.collectGarbage(st, s.host.Directory())
	}
	if err != nil {
		return nil, err
	}
	return st.Labels()
}

// Age makes all protected labels as old as their protection lasts.
func (s *Service) Age() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for label, at := range s.recent {
		s.recent[label] = at.Add(-cutTTL)
	}
}
