package copy

import (
	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/internal/sys/wait"
)

// Kind is the type of an Event.
type Kind string

const (
	Changed Kind = "changed" // others have changed what Document returns
	Saved   Kind = "saved"   // a majority has all edits of the document
	Lost    Kind = "lost"    // edits have conflicted with those of others: see Loss
	Refused Kind = "refused" // the cluster has refused the document's edits with Err; Sync retries them, and Discard drops them
	Online  Kind = "online"  // the cluster can be reached
	Offline Kind = "offline" // it cannot, because of Err; the copy keeps working locally
)

// Event reports a change in the state of a copy.
type Event struct {
	Kind Kind
	Name string // of the document; empty if the event is about the connection
	Loss Loss
	Err  error
}

// Held and Step are the types that a Keeper works with: the stored state of a document, and one transition of that state.
type (
	Held = offline.Copy
	Step = offline.Step
)

// Loss lists what conflicting edits have overwritten or skipped, with the old entries, so that a program can offer to restore them.
type Loss = offline.Loss

// do applies the step that f returns, if any, to a document, and then starts sending the document's edits.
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

// Look reloads a document from a Keeper whose content can change independently of the copy.
func (c *Copy) Look(name string) error {
	if err := c.Watch(name); err != nil {
		return err
	}
	return c.do(name, false, func(*offline.Copy) (*offline.Step, error) { return &offline.Step{Kind: offline.LossSeen}, nil })
}

// put installs the new state of a document, and queues the resulting events. own means that the program made the change.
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

// broadcast wakes all goroutines that wait for a change of state. c.mu is held.
func (c *Copy) broadcast() {
	close(c.stateChanged)
	c.stateChanged = make(chan struct{})
	wait.Signal(c.wake)
}

// deliverEvents passes the queued events to Options.Event until the copy is closed.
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

// reportLosses reports a document's losses, and removes each one only after the program has seen it.
func (c *Copy) reportLosses(name string) {
	x := c.find(name)
	if x == nil {
		return
	}
	for _, l := range x.Lost {
		if c.event(Event{Kind: Lost, Name: name, Loss: l}); c.ctx.Err() != nil {
			return
		}
		if c.step(name, false, func(*offline.Copy) (*offline.Step, error) { return &offline.Step{Kind: offline.LossSeen, Rev: 1}, nil }) != nil {
			return // it is reported again after the next Open
		}
	}
}

var _ Upstream = (*client.Heap)(nil)
