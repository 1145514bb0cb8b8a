package copy

import (
	"slices"
	"time"

	"dmalloc/internal/core/document"
	"dmalloc/internal/core/offline"
)

const (
	ackedRetention = 2 * time.Minute // for which edits are remembered that the cluster has acknowledged: it tells for a minute what was lost
	maxAckedEdits  = 4096            // edits
	maxAckedBytes  = 16 << 20        // of all
)

// doneEdits are those that the cluster has acknowledged lately, the oldest first. Leaders of live documents that die lose some of them.
type ackedEdits struct {
	all   []ackedEdit
	bytes int
}

type ackedEdit struct {
	name string
	sent *offline.Sent
	rev  uint64 // the version that it made
	when time.Time
	size int
}

func (d *ackedEdits) add(name string, s *offline.Sent, rev uint64) {
	e := ackedEdit{name: name, sent: s, rev: rev, when: time.Now()}
	for i := range s.Changes {
		e.size += len(s.Changes[i].Entry.Body) + 2*document.MaxID
	}
	d.all, d.bytes = append(d.all, e), d.bytes+e.size
	for len(d.all) > maxAckedEdits || len(d.all) > 1 && d.bytes > maxAckedBytes || time.Since(d.all[0].when) > ackedRetention {
		d.bytes -= d.all[0].size
		d.all[0] = ackedEdit{}
		d.all = d.all[1:]
	}
}

// fallen is a document of which the cluster has lost versions.
type rollback struct {
	was       *document.Document // with the edits that may be lost
	from, rev uint64             // the versions between them are lost
}

func (f *rollback) lost(e *ackedEdit) bool { return f.from < e.rev && e.rev < f.rev }

// fall notes that the cluster has lost versions of a document, which shows them yet.
func (c *Copy) noteRollback(name string, x *offline.Copy, from, rev uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := rollback{x.Shown(), from, rev}
	if old := c.rollbacks[name]; old != nil { // twice in a row
		f = rollback{old.was, min(old.from, from), max(old.rev, rev)}
	}
	if slices.ContainsFunc(c.acked.all, func(e ackedEdit) bool { return e.name == name && f.lost(&e) }) {
		c.rollbacks[name] = &f
	}
}

// fell says whether it has to be found out yet what the cluster has lost of a document.
func (c *Copy) hasRollback(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rollbacks[name] != nil
}

// redo has edits be made again that the cluster has lost. edits are the ids of those that the document has, now that it has come anew.
func (c *Copy) redo(name string, edits []string) error {
	c.mu.Lock()
	f, x := c.rollbacks[name], c.docs[name]
	if f == nil || x == nil || x.Stale {
		c.mu.Unlock()
		return nil
	}
	delete(c.rollbacks, name)
	var lost []document.Change
	c.acked.all = slices.DeleteFunc(c.acked.all, func(e ackedEdit) bool { // what is made again is another edit
		is := e.name == name && f.lost(&e) && !slices.Contains(edits, e.sent.ID)
		if is {
			lost = append(lost, e.sent.Changes...)
			c.acked.bytes -= e.size
		}
		return is
	})
	c.mu.Unlock()
	if len(lost) == 0 {
		return nil
	}
	var loss Loss
	err := c.step(name, false, func(x *offline.Copy) (*offline.Step, error) {
		next, l := offline.Redo(lost, f.was, x.Shown())
		loss = l
		changes := offline.Changes(x.Shown(), next)
		if len(changes) == 0 {
			return nil, nil
		}
		return &offline.Step{Kind: offline.Edited, When: now(), Changes: changes}, nil
	})
	if len(loss.Met)+len(loss.Dropped) > 0 {
		c.mu.Lock()
		c.events = append(c.events, Event{Kind: Lost, Name: name, Loss: loss})
		c.broadcast()
		c.mu.Unlock()
	}
	return err
}
