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

// stepFunc chooses the next step of the document x. It returns nil if there is nothing to do.
type stepFunc func(x *offline.Copy) (*offline.Step, error)

// always returns a stepFunc that chooses s, whatever the state of the document.
func always(s *offline.Step) stepFunc {
	return func(*offline.Copy) (*offline.Step, error) { return s, nil }
}

// notLasting, as the argument lasting, says that a step need not be durable on return.
const notLasting = false

// do calls step, and then starts sending the document's edits.
func (c *Copy) do(name string, lasting bool, f stepFunc) error {
	err := c.step(name, lasting, f)
	c.send(name)
	return err
}

// step applies the step that f chooses to a document, and stores it. If lasting is set, the step is durable on return. step does
// nothing if the copy does not have the document.
func (c *Copy) step(name string, lasting bool, f stepFunc) error {
	defer c.lockDocument(name)()
	x, err := c.load(name)
	if x == nil {
		return err
	}
	s, err := f(x)
	if s == nil || err != nil {
		return err
	}

	x, err = c.keeper.Do(name, x, s, lasting)
	if err != nil {
		return err
	}
	c.put(name, x, isLocalChange(s))
	return nil
}

// isLocalChange reports whether a step comes from the program, rather than from syncing.
func isLocalChange(s *offline.Step) bool {
	switch s.Kind {
	case offline.Edited, offline.Put, offline.Dropped, offline.Discarded:
		return true
	}
	return false
}

// Look reloads a document from a Keeper whose content can change independently of the copy, and starts sending any edits that it
// finds. A node that mirrors a namespace needs it: its Keeper is the cluster itself, in which clients edit the documents without
// going through the copy. A copy in a file never needs it.
func (c *Copy) Look(name string) error {
	if err := c.Watch(name); err != nil {
		return err
	}
	// Keeper has no method that only reads, but Do returns the stored document after any step. So apply a step that changes
	// nothing: LossSeen removes as many reported losses as its Rev says, which here is 0.
	return c.do(name, notLasting, always(&offline.Step{Kind: offline.LossSeen}))
}

// put installs the new state of a document, and queues the resulting events. own means that the program made the change. It then
// gets no Changed event, and no Saved event either: if its own step leaves no unsent edits, they were dropped, not saved.
func (c *Copy) put(name string, x *offline.Copy, own bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.docs[name]
	c.docs[name] = x

	// Keep the count of unsettled documents, which Sync waits for.
	if old != nil && !old.Settled() {
		c.unsettled--
	}
	if !x.Settled() {
		c.unsettled++
	}

	// Queue the events for deliverEvents.
	if old != nil {
		if !own && looksDifferent(old, x) {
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

// looksDifferent reports whether Document returns different results for two states of a document.
func looksDifferent(a, b *offline.Copy) bool {
	if a.There() != b.There() {
		return true
	}
	return a.Shown() != b.Shown() && !document.Equal(a.Shown(), b.Shown()) // the same pointer saves the comparison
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
		events := c.events
		changed := c.changed
		withLosses := c.withLosses
		c.events = nil
		c.changed = map[string]bool{}
		c.withLosses = map[string]bool{}
		c.mu.Unlock()

		for name := range changed {
			c.event(Event{Kind: Changed, Name: name})
		}
		for name := range withLosses {
			c.reportLosses(name)
		}
		for _, e := range events {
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
		c.event(Event{Kind: Lost, Name: name, Loss: l})
		if c.ctx.Err() != nil {
			return
		}
		removeOne := &offline.Step{Kind: offline.LossSeen, Rev: 1} // for LossSeen, Rev is the number of losses
		if err := c.step(name, notLasting, always(removeOne)); err != nil {
			return // it is reported again after the next Open
		}
	}
}

var _ Upstream = (*client.Heap)(nil)
