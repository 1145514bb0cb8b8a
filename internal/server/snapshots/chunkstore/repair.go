package chunkstore

import (
	"cmp"
	"context"
	"fmt"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// Repair stores a correct copy of a chunk. It does nothing if the chunk is intact, or has no entry. The copy is durable after
// [Store.Sync].
func (s *Store) Repair(n image.Name, p image.Piece) error {
	if p.Name() != n {
		return message.Errorf(message.Corrupt, "the data received for snapshot chunk %s does not match its hash", n)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	e, found, err := s.entry(n)
	if err != nil || !found {
		return err
	}
	return s.rewriteIfDamaged(n, e, p)
}

// rewriteIfDamaged replaces a stored chunk with p, if the chunk is suspect and cannot be read. s.mu is held.
func (s *Store) rewriteIfDamaged(n image.Name, e entry, p image.Piece) error {
	if !s.isDamaged(n, e) {
		return nil
	}
	if s.packs.bufferFull() { // the next add writes to the disk
		if err := s.checkFreeSpace(); err != nil {
			return err
		}
	}

	at, err := s.packs.add(n, p)
	if err != nil {
		return fmt.Errorf("repair a snapshot: %w", err)
	}
	s.relocate(n, e, at)
	s.unsyncedRepairs = true // tells Sync that it has work
	return s.commitIfLarge()
}

// isDamaged reads a chunk if it is suspect, and reports whether that failed. s.mu is held.
func (s *Store) isDamaged(n image.Name, e entry) bool {
	if !s.integrity.isSuspect(e.pack) {
		return false
	}
	_, err := s.readCurrent(n, e, s.entry) // after a failure, it uses s.entry to check whether the chunk has moved
	return err != nil
}

// Sync makes the repairs durable, and visible to Get.
func (s *Store) Sync() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.unsyncedRepairs {
		return nil
	}
	s.version.Add(1) // ExclusiveBytes can now reach the children of the repaired chunks; see Store.Version
	return s.commitAndSync()
}

// RepairTree durably replaces the damaged chunks under a root with copies from src. It stops at the first that src lacks.
func (s *Store) RepairTree(ctx context.Context, root image.Name, src image.Source) error {
	// The walk visits the tree, and calls w.repair with the damaged chunks that it finds.
	w := walk{s: s, ctx: ctx}
	w.repair = func(names []image.Name) error {
		copies, err := src.Get(names)
		if err != nil {
			return err
		}
		for i, p := range copies {
			if err := s.Repair(names[i], p); err != nil {
				return err
			}
		}
		return nil
	}

	intact, err := w.root(root)
	if err == nil && !intact {
		err = message.Errorf(message.Missing, "snapshot chunk %s is still incomplete after its repair", root)
	}
	return cmp.Or(err, s.Sync())
}

// Repairer returns a sink that keeps only those chunks of which the store has a damaged copy. Call [Store.Sync] afterward.
func (s *Store) Repairer(ctx context.Context) image.Sink { return repairer{s, ctx} }

// repairer is the image.Sink that Store.Repairer returns.
type repairer struct {
	s   *Store
	ctx context.Context //nolint:containedctx // image.Sink takes no context
}

// Have lets the writer of a tree skip a subtree that needs no repair.
func (r repairer) Have(n image.Name) (bool, error) { return r.s.Intact(r.ctx, n) }

func (r repairer) Put(n image.Name, p image.Piece) error {
	if err := r.ctx.Err(); err != nil {
		return err
	}
	r.s.work.Add(uint64(len(p.Body)))
	return r.s.Repair(n, p)
}
