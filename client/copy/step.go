package copy

import (
	"dmalloc/client"
	"dmalloc/internal/core/document"
	"dmalloc/internal/core/offline"
	"dmalloc/internal/sys/wait"
)

// Kind says what an Event is about.
type Kind string

const (
	Changed Kind = "changed" // others have changed what Document returns
	Saved   Kind = "saved"   // a majority has all edits of the document
	Lost    Kind = "lost"    // edits have cost something: see Loss
	Refused Kind = "refused" // the cluster does not take the edits of the document, as Err says. Sync sends them again, Discard gives them up
	Online  Kind = "online"  // the cluster can be reached
	Offline Kind = "offline" // it cannot, as Err says. Everything else goes on
)

// Event tells what becomes of a copy.
type Event struct {
	Kind Kind
	Name string // of the document; empty if the event is about the connection
	Loss Loss
	Err  error
}

// Held and Step are what a Keeper works with: a document as it is kept, and what happens to it.
type (
	Held = offline.Copy
	Step = offline.Step
)

// Loss is what edits have cost somebody, with the entries as they were, so that a program can offer to bring them back.
type Loss = offline.Loss

// do has a step happen to a document, and sends what there is to be sent then. f decides which; nil: none.
func (c *Copy) do(name string, lasting bool, f func(x *offline.Copy) (*offline.Step, error)) error {
	err := c.step(name, lasting, f)
	c.send(name)
	return err
}

func (c *Copy) step(name string, lasting bool, f func(x *offline.Copy) (*offline.Step, error)) error {
	defer c.lockDocument(name)()
	x, err := c.load(name)
	if x == nil {
		return err
	}
	s, err := f(x)
	if s == nil || err != nil {
		return err
	}
	if x, err = c.keeper.Do(name, x, s, lasting); err != nil {
		return err
	}
	c.put(name, x, s.Kind == offline.Edited || s.Kind == offline.Put || s.Kind == offline.Dropped || s.Kind == offline.Discarded)
	return nil
}

// Look has the copy see what has become of a document where it is kept, if that changes without the copy.
func (c *Copy) Look(name string) error {
	if err := c.Watch(name); err != nil {
		return err
	}
	return c.do(name, false, func(*offline.Copy) (*offline.Step, error) { return &offline.Step{Kind: offline.Told}, nil })
}

// put has a document be as it is kept. own says that the program has changed it.
func (c *Copy) put(name string, x *offline.Copy, own bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.docs[name]
	c.docs[name] = x
	if old != nil && !old.Settled() {
		c.unsettled--
	}
	if !x.Settled() {
		c.unsettled++
	}
	if old != nil {
		if !own && (old.There() != x.There() || old.Shown() != x.Shown() && !document.Equal(old.Shown(), x.Shown())) {
			c.changed[name] = true
		}
		if !own && old.Unsent() > 0 && x.Unsent() == 0 {
			c.events = append(c.events, Event{Kind: Saved, Name: name})
		}
		if old.Refused == nil && x.Refused != nil {
			c.events = append(c.events, Event{Kind: Refused, Name: name, Err: x.Refused})
		}
	}
	if len(x.Lost) > 0 {
		c.withLosses[name] = true
	}
	c.broadcast()
}

// move wakes those who wait for something. c.mu is held.
func (c *Copy) broadcast() {
	close(c.stateChanged)
	c.stateChanged = make(chan struct{})
	wait.Signal(c.wake)
}

// tell tells the program what has become of the copy.
func (c *Copy) deliverEvents() {
	for {
		c.mu.Lock()
		due, changed, losing := c.events, c.changed, c.withLosses
		c.events, c.changed, c.withLosses = nil, map[string]bool{}, map[string]bool{}
		c.mu.Unlock()
		for name := range changed {
			c.event(Event{Kind: Changed, Name: name})
		}
		for name := range losing {
			c.reportLosses(name)
		}
		for _, e := range due {
			c.event(e)
		}
		select {
		case <-c.wake:
		case <-c.ctx.Done():
			return
		}
	}
}

func (c *Copy) event(e Event) {
	if c.o.Event != nil && c.ctx.Err() == nil {
		c.o.Event(e)
	}
}

// lose tells of a document's losses, and forgets each when the program knows it.
func (c *Copy) reportLosses(name string) {
	x := c.find(name)
	if x == nil {
		return
	}
	for _, l := range x.Lost {
		if c.event(Event{Kind: Lost, Name: name, Loss: l}); c.ctx.Err() != nil {
			return
		}
		if c.step(name, false, func(*offline.Copy) (*offline.Step, error) { return &offline.Step{Kind: offline.Told, Rev: 1}, nil }) != nil {
			return // it is told again when the copy is opened again
		}
	}
}

var _ Upstream = (*client.Heap)(nil)
