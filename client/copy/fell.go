package copy

import (
	"slices"
	"time"

	"dmalloc/internal/core/document"
	"dmalloc/internal/core/offline"
)

const (
	doneLong  = 2 * time.Minute // for which edits are remembered that the cluster has acknowledged: it tells for a minute what was lost
	doneMost  = 4096            // edits
	doneBytes = 16 << 20        // of all
)

// doneEdits are those that the cluster has acknowledged lately, the oldest first. Leaders of live documents that die lose some of them.
type doneEdits struct {
	all   []doneEdit
	bytes int
}

type doneEdit struct {
	name string
	sent *offline.Sent
	rev  uint64 // the version that it made
	when time.Time
	size int
}

func (d *doneEdits) add(name string, s *offline.Sent, rev uint64) {
	e := doneEdit{name: name, sent: s, rev: rev, when: time.Now()}
	for i := range s.Changes {
		e.size += len(s.Changes[i].Entry.Body) + 2*document.MaxID
	}
	d.all, d.bytes = append(d.all, e), d.bytes+e.size
	for len(d.all) > doneMost || len(d.all) > 1 && d.bytes > doneBytes || time.Since(d.all[0].when) > doneLong {
		d.bytes -= d.all[0].size
		d.all[0] = doneEdit{}
		d.all = d.all[1:]
	}
}

// fallen is a document of which the cluster has lost versions.
type fallen struct {
	was       *document.Document // with the edits that may be lost
	from, rev uint64             // the versions between them are lost
}

func (f *fallen) lost(e *doneEdit) bool { return f.from < e.rev && e.rev < f.rev }

// fall notes that the cluster has lost versions of a document, which shows them yet.
func (c *Copy) fall(name string, x *offline.Copy, from, rev uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := fallen{x.Shown(), from, rev}
	if old := c.fallen[name]; old != nil { // twice in a row
		f = fallen{old.was, min(old.from, from), max(old.rev, rev)}
	}
	if slices.ContainsFunc(c.done.all, func(e doneEdit) bool { return e.name == name && f.lost(&e) }) {
		c.fallen[name] = &f
	}
}

// fell says whether it has to be found out yet what the cluster has lost of a document.
func (c *Copy) fell(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fallen[name] != nil
}

// redo has edits be made again that the cluster has lost. edits are the ids of those that the document has, now that it has come anew.
func (c *Copy) redo(name string, edits []string) error {
	c.mu.Lock()
	f, x := c.fallen[name], c.docs[name]
	if f == nil || x == nil || x.Stale {
		c.mu.Unlock()
		return nil
	}
	delete(c.fallen, name)
	var lost []document.Change
	c.done.all = slices.DeleteFunc(c.done.all, func(e doneEdit) bool { // what is made again is another edit
		is := e.name == name && f.lost(&e) && !slices.Contains(edits, e.sent.ID)
		if is {
			lost = append(lost, e.sent.Changes...)
			c.done.bytes -= e.size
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
		c.due = append(c.due, Event{Kind: Lost, Name: name, Loss: loss})
		c.move()
		c.mu.Unlock()
	}
	return err
}
