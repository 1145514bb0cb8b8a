package copy

import (
	"slices"
	"time"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/offline"
)

// This file implements COPY6. The leader of a live document acknowledges edits from memory, so its death can lose them:
//
//  1. sendEdit remembers each acknowledged edit in c.acked, with the version that it has created.
//  2. The stream reports that a range of versions is lost. If a remembered edit is among them, noteRollback records the range.
//  3. The stream sends the document as it is now, and redo applies the lost edits to it again.

const (
	ackedRetention = 2 * time.Minute // the cluster reports lost versions for one minute
	maxAckedEdits  = 4096
	maxAckedBytes  = 16 << 20 // of all remembered edits
)

// ackedEdits are the edits that the cluster has acknowledged recently, oldest first.
type ackedEdits struct {
	all   []ackedEdit
	bytes int
}

type ackedEdit struct {
	name    string
	sent    *offline.Sent
	rev     uint64 // the version that it created
	ackedAt time.Time
	size    int
}

// add remembers an edit that has created version rev, and forgets the oldest ones as necessary.
func (d *ackedEdits) add(name string, s *offline.Sent, rev uint64) {
	e := ackedEdit{name: name, sent: s, rev: rev, ackedAt: time.Now()}
	for i := range s.Changes {
		e.size += len(s.Changes[i].Entry.Body) + 2*document.MaxID // an estimate
	}
	d.all = append(d.all, e)
	d.bytes += e.size

	for d.mustDropOldest() {
		d.bytes -= d.all[0].size
		d.all[0] = ackedEdit{}
		d.all = d.all[1:]
	}
}

// mustDropOldest reports whether the oldest edit exceeds a limit. A single edit is kept whatever its size.
func (d *ackedEdits) mustDropOldest() bool {
	tooMany := len(d.all) > maxAckedEdits
	tooLarge := len(d.all) > 1 && d.bytes > maxAckedBytes
	return tooMany || tooLarge || time.Since(d.all[0].ackedAt) > ackedRetention
}

// rollback records that the cluster has lost versions of a document.
type rollback struct {
	was       *document.Document // the document before the rollback, with the edits that may be lost
	from, rev uint64             // the versions between them, both excluded, are lost
}

// lost reports whether the version that e has created is among the lost ones.
func (r *rollback) lost(e *ackedEdit) bool { return r.from < e.rev && e.rev < r.rev }

// noteRollback records that the cluster has lost versions of a document, if they include edits of this copy. x still shows them.
func (c *Copy) noteRollback(name string, x *offline.Copy, from, rev uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := rollback{was: x.Shown(), from: from, rev: rev}
	// If an earlier rollback has not been handled yet, cover both ranges, and keep the document from before the earlier one.
	if old := c.rollbacks[name]; old != nil {
		r = rollback{was: old.was, from: min(old.from, from), rev: max(old.rev, rev)}
	}
	if slices.ContainsFunc(c.acked.all, func(e ackedEdit) bool { return e.name == name && r.lost(&e) }) {
		c.rollbacks[name] = &r
	}
}

// hasRollback reports whether a document has a rollback that redo has not handled yet.
func (c *Copy) hasRollback(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rollbacks[name] != nil
}

// redo reapplies the edits that the cluster has lost, if noteRollback has recorded any. survivors are the IDs of the edits that
// the document just received still contains.
func (c *Copy) redo(name string, survivors []string) error {
	c.mu.Lock()
	r := c.rollbacks[name]
	x := c.docs[name]
	if r == nil || x == nil || x.Stale { // a stale document has not been received again yet
		c.mu.Unlock()
		return nil
	}
	delete(c.rollbacks, name)

	// Collect the lost edits and forget them, because a reapplied edit gets a new ID.
	var lost []document.Change
	c.acked.all = slices.DeleteFunc(c.acked.all, func(e ackedEdit) bool {
		isLost := e.name == name && r.lost(&e) && !slices.Contains(survivors, e.sent.ID)
		if isLost {
			lost = append(lost, e.sent.Changes...)
			c.acked.bytes -= e.size
		}
		return isLost
	})
	c.mu.Unlock()
	if len(lost) == 0 {
		return nil
	}

	// Apply them as a new local edit. Where others have changed the same entries since, their changes win, and loss reports that.
	var loss Loss
	err := c.step(name, notLasting, func(x *offline.Copy) (*offline.Step, error) {
		next, l := offline.Redo(lost, r.was, x.Shown())
		loss = l
		changes := offline.Changes(x.Shown(), next)
		if len(changes) == 0 {
			return nil, nil
		}
		return &offline.Step{Kind: offline.Edited, When: now(), Changes: changes}, nil
	})

	if len(loss.Met)+len(loss.Dropped) > 0 { // there were conflicts, which the program is told about (COPY3)
		c.mu.Lock()
		c.events = append(c.events, Event{Kind: Lost, Name: name, Loss: loss})
		c.broadcast()
		c.mu.Unlock()
	}
	return err
}
