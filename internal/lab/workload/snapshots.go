package workload

import (
	"context"
	"fmt"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// A snapshot appears in the history of each cell as a Save, whose field Old has the snapshot's number. A restore appears as a
// Restore, whose Arg has the number of the restored snapshot. Every restore also takes an undo snapshot of the state that it
// replaces, whose number is in Old.

// Saved identifies a snapshot in the histories.
type Saved struct {
	window                    // call and end are its stamps, and ops has the operation that was announced for each cell
	number   uint64           // counts from 1, so that 0 means no snapshot
	versions map[*cell]uint64 // the newest versions that were known when it began
}

// Snapshot announces that a snapshot is being taken. Call end when it is complete, or has failed.
func (s *Set) Snapshot() (saved *Saved, end func()) {
	saved = &Saved{window: window{cause: saving}, number: s.snapshots.Add(1), versions: map[*cell]uint64{}}
	// announce calls the function for each cell. It returns the cell's operation, and whether the snapshot covers the cell.
	return saved, s.announce(&saved.window, func(c *cell) (history.Op, bool) {
		saved.versions[c] = s.newest[c].version
		return history.Op{Do: history.Save, Old: saved.number, Blind: true}, true
	})
}

// Restore announces that a snapshot is being restored (WORKLOAD3). The snapshot must include all running workloads. Call end when
// the restore is complete.
func (s *Set) Restore(saved *Saved) (end func()) {
	// The undo snapshot and the restore share one window.
	undo := &Saved{window: window{cause: rollback, restores: saved}, number: s.snapshots.Add(1)}
	s.undo.Store(undo)
	return s.announce(&undo.window, func(c *cell) (history.Op, bool) {
		op := history.Op{
			Do:       history.Restore,
			Arg:      saved.number,
			Old:      undo.number,
			Blind:    true,
			Reissues: c.kind == lockCell,     // a restore gives a held lock a new token
			Unknown:  c.kind == registerCell, // the undo snapshot may lack what is written to a register during the restore
		}
		inSnapshot := saved.ops[c].Old != 0 // the cell has a Save for it
		return op, inSnapshot
	})
}

// resumeDrop handles a snapshot that was taken while the cell's table was being dropped. After a restore of that snapshot, the
// nodes may finish the drop. So resumeDrop adds an optional removal to the history, which can take effect at any time after
// the stamp from.
//
// It must run at the end of the restore, because only then has Moved ended and recorded the requests to the old cluster.
func (saved *Saved) resumeDrop(c *cell, from int64) {
	removal := func(o history.Op) bool {
		overlaps := o.Call < saved.end && saved.call < o.Return
		return o.Do == history.Write && o.Arg == 0 && overlaps
	}
	if c.dropped && slices.ContainsFunc(c.ops, removal) { // c.dropped: the workload drops this table now and then
		drop := history.Op{Do: history.Write, Call: from, Return: history.Forever, Via: "the nodes finish a restored drop"}
		c.ops = append(c.ops, optional(drop))
	}
}

// Undo returns the undo snapshot of the last announced restore, which holds exactly what that replaced.
func (s *Set) Undo() *Saved { return s.undo.Load() }

// RestoreAgain announces that the restore in progress is repeated after an attempt that may have taken effect.
func (s *Set) RestoreAgain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.windows {
		if w.restores != nil && w.isOpen() {
			// Each repeat adds an optional operation, which multiplies the work of the check. Few attempts get far enough to
			// matter.
			w.repeats = min(w.repeats+1, 3)
		}
	}
}

// CheckSnapshot reads all cells except the locks from a complete snapshot, and records their values in the histories
// (WORKLOAD3). The cells that span companies show whether the snapshot is from one instant. An error means that the snapshot
// could not be read. Wrong contents appear in the Report instead.
func (s *Set) CheckSnapshot(ctx context.Context, h *client.Heap, id string, saved *Saved) error {
	p, err := h.Past(ctx, id)
	if err != nil {
		return err
	}

	for _, r := range s.runs {
		halfDropped, err := r.halfDropped(p)
		if err != nil {
			return fmt.Errorf("read the keys of snapshot %.8s: %w", id, err)
		}
		for _, c := range r.cells {
			if _, ok := saved.ops[c]; !ok || c.kind == lockCell || (c.dropped && halfDropped) { // !ok: the snapshot lacks the cell
				continue
			}

			a, err := r.readSaved(client.WithPast(ctx, p), h, p, c)
			if err != nil {
				return fmt.Errorf("read %s of %s from snapshot %.8s: %w", c.name, r.object, id, err)
			}

			outdated := a.version != 0 && a.version < saved.versions[c]
			// A live document's latest changes may not be in the log yet, and a table that is created again may reuse versions.
			if outdated && !c.live && !c.dropped {
				r.addFinding(history.Stale, "snapshot %.8s has version %d of %s, which already had version %d",
					id, a.version, c.name, saved.versions[c])
			}
			earlier := r.recordSaved(c, saved, a)
			if !earlier.Blind && earlier.Got != a.values[0] { // an earlier check has read another value from the same snapshot
				r.addFinding(history.Lost, "snapshot %.8s held %d in %s, and now holds %d", id, earlier.Got, c.name, a.values[0])
			}
		}
	}
	return nil
}

// halfDropped reports whether a snapshot was taken in the middle of a drop of the workload's table. The snapshot then hides the
// table, although clients could still read its keys at the time.
func (r *run) halfDropped(p *client.Past) (bool, error) {
	isDropped := slices.ContainsFunc(r.cells, func(c *cell) bool { return c.dropped })
	isOwn := func(t message.Table) bool { return t.Name == r.object }
	if !isDropped || slices.ContainsFunc(p.Tables(), isOwn) {
		return false, nil
	}
	return p.HasHiddenKeys() // keys whose table the snapshot does not list
}

// readSaved reads a cell from the snapshot p, which ctx must carry too.
func (r *run) readSaved(ctx context.Context, h *client.Heap, p *client.Past, c *cell) (a reply, err error) {
	q := r.newRequest(read, c, r.newRNG()) // the cell's plain read; inSnapshot is its special form for snapshots, if it has one
	switch {
	case q.inSnapshot != nil:
		a, err = q.inSnapshot(ctx, h)
	case c.kind == registerCell:
		for x, err := range p.Registers() {
			if err != nil || x.Address == c.register {
				return parseNumber(x.Value), err
			}
		}
		a.torn = "no register"
	case len(c.words) > 0:
		b := make([]byte, 8)
		for i := 0; i < len(c.words) && err == nil; i++ {
			err = p.ReadAt(b, c.words[i])
			if i > 0 && decodeWord(b) != a.values[0] {
				a.torn = fmt.Sprintf("different words %d and %d", a.values[0], decodeWord(b))
			}
			a.values[0] = decodeWord(b)
		}
	default: // keys, documents and names: ctx makes the client read from the snapshot
		a, err = q.viaGo(ctx, h)
	}

	if q.refusals[message.CodeOf(err)] == absent { // the error means that the cell does not exist, so it holds 0
		return reply{}, nil
	}
	return a, err
}

// recordSaved fills in the Save in the cell's history with the value that the snapshot holds. It returns the Save as it was
// before, which is Blind if no earlier check has read a value.
func (r *run) recordSaved(c *cell, saved *Saved, a reply) (earlier history.Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isSave := func(o history.Op) bool { return o.Call == saved.call && o.Old == saved.number }
	op := &c.ops[slices.IndexFunc(c.ops, isSave)]
	earlier = *op
	// Disregard an earlier value that came from an import which has failed since, because reads now ignore that import's rows.
	earlier.Blind = earlier.Blind || c.bulk.failed[earlier.Got]

	op.Blind = false
	op.Got = a.values[0]
	op.Torn = a.torn
	return earlier
}
