package snapshots

import (
	"maps"
	"time"

	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// A client that is about to rely on a snapshot, as a restore does, asks each node which parts of it the node has. The node reads
// those parts before it answers (SNAPSHOTS8). This works with clients of every release, because they all keep asking while an
// owner lacks its part but makes progress, and they do not pause writes until then.
//
// The node also marks the rest of its store as suspect. A restore next takes an undo snapshot of the current heap. That snapshot
// therefore reads each chunk that it shares with older ones, and rewrites a damaged chunk from the heap.

const (
	// verifyWait is how long a request waits for a verification. Its client waits less than a second.
	verifyWait = 100 * time.Millisecond

	// A restore may ask again after it has saved the current heap. A verification therefore stays valid after the last request
	// for verifiedFor, plus verifiedFactor times its duration.
	verifiedFor    = 10 * time.Second
	verifiedFactor = 10
)

// verification reads the local parts of one snapshot, or of all, in the background. Service.mu guards the fields.
type verification struct {
	fence uint64        // the Directory.Fence at its start; it changes with each restore, which needs a verification of its own
	done  chan struct{} // closed after err and lasts are set
	err   error
	lasts time.Duration // how long it stays valid after its last use; zero until done
	used  time.Time     // when it was last used
}

// reusable reports whether a request may have the result of v.
func (v *verification) reusable(d *message.Directory) bool {
	running := v.lasts == 0
	return running || (v.fence == d.Fence() && time.Since(v.used) < v.lasts)
}

// awaitVerification reports whether the chunks of a snapshot, or of message.AllSnapshots, have been read recently, so that the
// store knows which parts are intact. If not, it starts reading them and waits briefly. The reading continues in the background.
func (s *Service) awaitVerification(st *chunkstore.Store, id string) (bool, error) {
	v := s.verification(st, id)
	if v == nil {
		return true, nil // the snapshot is unknown here, so there is nothing to read
	}
	select {
	case <-v.done:
	case <-time.After(verifyWait):
		return false, nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if v.err != nil && s.verifications[id] == v { // the next request tries again
		delete(s.verifications, id)
	}
	return true, v.err
}

// verification returns the current verification of a snapshot, and starts it if necessary. It returns nil if the node has not heard
// of the snapshot.
func (s *Service) verification(st *chunkstore.Store, id string) *verification {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.host.Directory()
	maps.DeleteFunc(s.verifications, func(_ string, v *verification) bool { return !v.reusable(d) })
	if v := s.verifications[id]; v != nil {
		v.used = time.Now()
		return v
	}
	known := id == message.AllSnapshots || s.copies[id] != nil || isListed(d, id)
	if !known {
		return nil
	}

	// If the last fetch found no copy anywhere, try again, because the client may have just loaded the snapshot on another node.
	if c := s.copies[id]; c != nil && c.fetch.Lost {
		s.triggerReconcile()
	}

	v := &verification{fence: d.Fence(), done: make(chan struct{})}
	s.verifications[id] = v
	s.host.Go(func() {
		defer close(v.done)
		begin := time.Now()
		err := s.verify(st, id)

		s.mu.Lock()
		defer s.mu.Unlock()
		v.err = err
		v.used = time.Now()
		v.lasts = verifiedFor + verifiedFactor*time.Since(begin)
	})
	return v
}

// verify reads the index, and all local chunks of a snapshot, or of message.AllSnapshots. Reconcile repairs those that are damaged.
func (s *Service) verify(st *chunkstore.Store, id string) error {
	if err := st.CheckFiles(); err != nil {
		return err
	}
	if err := st.VerifyIndex(); err != nil {
		return err
	}
	st.Distrust() // makes every chunk suspect, so that the audit below, which reads only suspect chunks, reads all that it visits

	if id == message.AllSnapshots {
		return s.auditAll(st)
	}
	l, _, err := st.Label(snapshotPrefix + id)
	if err != nil {
		return err
	}
	return st.Audit(s.host.Context(), l)
}
