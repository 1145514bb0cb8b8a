package chunkstore

import (
	"cmp"
	"context"
	"slices"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// walkBatch is the number of children that a walk looks up, and repairs, together.
const walkBatch = 32

// walk finds out whether trees of chunks can be read. It descends depth first, and gives each chunk a verdict: intact if the chunk
// and all of its descendants can be read, and broken otherwise. It skips a chunk that has a verdict already, so its cost
// depends on how much is suspect.
//
// Verdicts are kept in two places: seen lasts for this walk, and Store.integrity outlasts it. Intact and Audit use both. Check
// sets reread, and so ignores the verdicts of earlier walks.
type walk struct {
	s   *Store
	ctx context.Context //nolint:containedctx // a walk lives for one call

	reread bool                     // read every chunk, whatever is known about it
	repair func([]image.Name) error // is called with damaged chunks, and may repair them; nil to only look

	seen map[image.Name]bool // verdicts of this walk, on trees and on damaged chunks; true means intact
	read uint64              // the number of chunks that it has inspected
}

// inspected is a chunk that a walk has looked at, without its descendants.
type inspected struct {
	name     image.Name
	entry    entry        // zero if the store has none
	readable bool         // the chunk itself is stored and undamaged
	children []image.Name // nil for a leaf, and for a chunk that is not readable
}

// root reports whether a chunk and all of its descendants are intact.
func (w *walk) root(n image.Name) (bool, error) {
	if w.seen == nil {
		w.seen = map[image.Name]bool{}
	}
	return w.visit([]image.Name{n}, true) // true: n is a root
}

// visit reports whether some chunks and all of their descendants are intact. It continues after damage, to find all of it.
// areRoots says that the walk has started at these chunks.
func (w *walk) visit(names []image.Name, areRoots bool) (bool, error) {
	allIntact := true
	var bytes uint64
	for batch := range slices.Chunk(names, walkBatch) {
		since := w.s.integrity.now() // if a pack becomes suspect after this moment, record does not remember "intact"
		unknown, anyBroken := w.skipKnown(batch)
		chunks, err := w.inspectAndRepair(unknown)
		if err != nil {
			return false, err
		}
		allIntact = allIntact && !anyBroken

		for _, c := range chunks {
			intact := c.readable // only a readable chunk has children, and then they decide
			if len(c.children) > 0 {
				if intact, err = w.visit(c.children, false); err != nil {
					return false, err
				}
			}
			w.record(c, intact, areRoots, since)
			allIntact = allIntact && intact
			bytes += c.entry.size
		}
	}

	// Report progress. Clients keep waiting for as long as the work counter grows, so a repair that fails again and again must
	// not add to it. Chunks therefore count only if they are intact, except in Check, which has to read all of them.
	if allIntact || w.reread {
		w.s.work.Add(bytes)
	}
	return allIntact, nil
}

// skipKnown returns the names that have no verdict yet, each once, and reports whether any of the others is broken.
func (w *walk) skipKnown(names []image.Name) (unknown []image.Name, anyBroken bool) {
	for _, n := range names {
		intact, seen := w.seen[n]
		broken := seen && !intact
		if !seen && !w.reread {
			intact, broken = w.s.integrity.verdict(n)
			broken = broken && w.repair == nil // a repair must descend into a broken tree
		}

		anyBroken = anyBroken || broken
		if !intact && !broken && !slices.Contains(unknown, n) {
			unknown = append(unknown, n)
		}
	}
	return unknown, anyBroken
}

// record remembers a verdict on a chunk. since is the value of integrity.now from before the chunk was read.
//
//	chunk         in w.seen  in the store's integrity
//	tree          yes        yes
//	damaged leaf  yes        only if it is a root, because Store.Broken is asked about roots
//	intact leaf   no         no; if it is a root, an earlier verdict "broken" is removed
//
// Intact leaves would take too much memory, and are cheap to check again. The store keeps no verdict on a chunk that it lacks.
func (w *walk) record(c inspected, intact, isRoot bool, since uint64) {
	stored := c.entry.count > 0
	isTree := c.entry.kind != image.Bytes
	if isTree || !intact {
		w.seen[c.name] = intact
	}

	if !stored {
		return
	}
	switch {
	case isTree || (isRoot && !intact):
		w.s.integrity.record(c.name, intact, since)
	case isRoot:
		w.s.integrity.forgetBroken(c.name)
	}
}

// inspectAndRepair inspects chunks. If the walk repairs and some are damaged, it passes those to w.repair and inspects again.
func (w *walk) inspectAndRepair(names []image.Name) ([]inspected, error) {
	if err := w.ctx.Err(); err != nil {
		return nil, err
	}
	w.read += uint64(len(names))
	chunks, err := w.inspect(names)
	if err != nil {
		return nil, err
	}

	var damaged []image.Name
	for _, c := range chunks {
		if !c.readable {
			damaged = append(damaged, c.name)
		}
	}
	if len(damaged) == 0 || w.repair == nil {
		return chunks, nil
	}
	if err := w.repair(damaged); err != nil {
		return nil, err
	}
	return w.inspect(names)
}

// inspect looks chunks up, and reads those that have children or are suspect.
func (w *walk) inspect(names []image.Name) ([]inspected, error) {
	chunks := make([]inspected, len(names))
	for i, n := range names {
		e, found, err := w.s.lockedEntry(n)
		if err != nil {
			return nil, err
		}
		chunks[i] = inspected{name: n, entry: e, readable: found}
		trustedLeaf := e.kind == image.Bytes && !w.reread && !w.s.integrity.isSuspect(e.pack)
		if !found || trustedLeaf {
			continue
		}

		p, err := w.s.readCurrent(n, e, w.s.lockedEntry)
		switch message.CodeOf(err) {
		case message.Done: // err is nil
			chunks[i].children, err = p.Names()
		case message.Corrupt, message.Missing:
			chunks[i].readable = false
			err = w.s.integrity.indexError() // a damaged chunk is a verdict, and only a damaged index is an error
		}
		if err != nil {
			return nil, err
		}
	}
	return chunks, nil
}

// lockedEntry is entry for a caller that does not hold s.mu.
func (s *Store) lockedEntry(n image.Name) (entry, bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entry(n)
}

// Intact reports whether the store has a chunk and all of its descendants, undamaged. It reads those that are suspect.
func (s *Store) Intact(ctx context.Context, n image.Name) (bool, error) {
	_, found, err := s.lockedEntry(n)
	if err != nil || !found {
		return false, err
	}
	return s.isIntact(ctx, n)
}

// isIntact is Intact for a chunk that has an entry.
func (s *Store) isIntact(ctx context.Context, n image.Name) (bool, error) {
	intact, broken := s.integrity.verdict(n)
	if intact || broken {
		return intact, nil
	}
	w := walk{s: s, ctx: ctx}
	return w.root(n)
}

// Audit brings [Store.Broken] up to date for the roots of some labels. It reads the chunks that are suspect.
func (s *Store) Audit(ctx context.Context, labels ...Label) error {
	w := walk{s: s, ctx: ctx}
	for _, l := range labels {
		for _, n := range l.Roots {
			if _, err := w.root(n); err != nil {
				return err
			}
		}
	}
	return nil
}

// Check reads all chunks that are reachable from a label, and returns how many it read. It calls damaged for each chunk that is
// corrupt or missing. If damaged repairs the chunk, Check continues with its children.
func (s *Store) Check(ctx context.Context, name string, damaged func(image.Name) error) (pieces uint64, err error) {
	l, _, err := s.label(name)
	if err != nil {
		return 0, err
	}

	w := walk{s: s, ctx: ctx, reread: true}
	w.repair = func(names []image.Name) error {
		for _, n := range names {
			if err := damaged(n); err != nil {
				return err
			}
		}
		return nil
	}
	for _, n := range l.Roots {
		if _, err := w.root(n); err != nil {
			return w.read, cmp.Or(err, s.Sync())
		}
	}
	return w.read, s.Sync() // makes the repairs durable
}
