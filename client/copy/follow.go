package copy

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/offline"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	minBackoff     = 100 * time.Millisecond // between two tries; it doubles
	maxBackoff     = 15 * time.Second
	requestTimeout = 10 * time.Second // for an answer
	catchUpTimeout = time.Second      // that a stream has to come round once before the next one takes its place
	listInterval   = 30 * time.Second // that a namespace is looked at for new documents
	listPageSize   = 1000             // documents at once
)

// stream is the connection that tells of all documents.
type stream struct {
	number     int             // of it: they count from 1
	caughtUp   int             // the last one that has told of every document
	names      map[string]bool // the documents that it tells of
	pending    map[string]bool // those of which it has not told yet
	caughtUpCh chan struct{}   // closed when there are none
	state      Kind            // Online or Offline, as was told
	offlineErr error           // why the cluster cannot be reached
	up         bool            // it has begun
	cancel     context.CancelCauseFunc
}

// said is an event of a stream.
type streamEvent struct {
	stream int
	client.DocumentEvent
}

// pause waits, with jitter or until early, and says whether there is still something to do.
func (c *Copy) pause(d time.Duration, early <-chan struct{}) bool {
	t := time.NewTimer(d/2 + rand.N(d/2+1))
	defer t.Stop()
	select {
	case <-t.C:
	case <-early:
	case <-c.ctx.Done():
	}
	return c.ctx.Err() == nil
}

// follow keeps a stream open.
func (c *Copy) follow() {
	for wait := minBackoff; c.ctx.Err() == nil; {
		began := time.Now()
		err := c.connect()
		if err == nil { // the next one is wanted
			continue
		}
		c.setConnectivity(err)
		if time.Since(began) > maxBackoff {
			wait = minBackoff
		}
		if !c.pause(wait, c.renew) {
			return
		}
		wait = min(2*wait, maxBackoff)
	}
}

// reach notes whether the cluster can be reached: err is nil, or says why not.
func (c *Copy) setConnectivity(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kind := Online
	if err != nil {
		kind = Offline
	}
	if c.stream.offlineErr = err; kind == c.stream.state || c.ctx.Err() != nil {
		return
	}
	c.stream.state = kind
	c.events = append(c.events, Event{Kind: kind, Err: err})
	c.broadcast()
}

// connect opens a stream and hears it until it fails, or until another one is wanted: nil.
func (c *Copy) connect() error {
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	if err := c.identify(ctx); err != nil {
		return err
	}
	// The stream gets its number as late as possible, so that it also serves a Sync that follows Open at once.
	select {
	case <-c.renew: // this one will do
	default:
	}
	c.mu.Lock()
	c.stream.number++
	c.stream.cancel = cancel
	c.mu.Unlock()
	l, _, err := c.list(ctx)
	if err != nil {
		return err
	}
	seen := c.beginStream(l)
	c.tasks.Go(func() {
		list := time.NewTicker(listInterval)
		defer list.Stop()
		for {
			select {
			case <-list.C:
				if _, more, _ := c.list(ctx); more { // an error means nothing: it is asked for again
					wait.Signal(c.renew)
				}
				continue
			case <-ctx.Done():
				return
			case <-c.renew:
				switch able, same := c.confirm(ctx); {
				case same:
					continue
				case able:
					cancel(errRenewed)
					return
				}
			}
			break
		}
		late := time.NewTimer(catchUpTimeout)
		defer late.Stop()
		select {
		case <-c.caughtUpSignal():
		case <-late.C:
		case <-ctx.Done():
		}
		cancel(errRenewed)
	})
	c.setConnectivity(nil)
	c.sendAll()
	defer c.endStream()
	if len(seen) == 0 {
		<-ctx.Done()
	} else if err = c.up.WatchDocuments(ctx, seen, c.receive); err == nil {
		err = message.Errorf(message.Unavailable, "the stream ended")
	}
	switch cause := context.Cause(ctx); cause {
	case nil:
		return err
	case errRenewed:
		return nil
	default:
		return cause
	}
}

var errRenewed = errors.New("the stream was replaced by a new one")

// identify finds out which cluster this is.
func (c *Copy) identify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	d, err := c.up.Directory(ctx)
	if err != nil {
		return err
	}
	return c.setCluster(d.Settings.Cluster)
}

// belong notes which cluster the copy is of. If it was another one, nothing is known of the documents.
func (c *Copy) setCluster(cluster string) error {
	c.mu.Lock()
	old := c.cluster
	c.mu.Unlock()
	if cluster == old {
		return nil
	}
	if old != "" {
		for _, name := range c.Names() {
			if err := c.step(name, false, func(*offline.Copy) (*offline.Step, error) { return &offline.Step{Kind: offline.Strange}, nil }); err != nil {
				return err
			}
		}
	}
	c.mu.Lock()
	c.cluster = cluster
	c.mu.Unlock()
	return c.keeper.Belong(cluster)
}

// begin begins a stream of all documents, and returns what is known of them. Sync does not wait for those with which the listing
// agrees. The others come first, so that the stream reports them first.
func (c *Copy) beginStream(l listing) []client.Seen {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := make([]client.Seen, 0, len(c.docs))
	c.stream.pending, c.stream.caughtUpCh, c.stream.up = map[string]bool{}, make(chan struct{}), true
	c.stream.names = make(map[string]bool, len(c.docs))
	for name, x := range c.docs {
		s := client.Seen{Name: name}
		if x.Asked && !x.Stale && x.Rev != 0 {
			s.Rev, s.Hash = x.Rev, offline.Hash(x)
		}
		seen = append(seen, s)
		c.stream.names[name] = true
		if !l.agrees(name, x) {
			first, last := len(c.stream.pending), len(seen)-1
			seen[first], seen[last] = seen[last], seen[first]
			c.stream.pending[name] = true
		}
	}
	c.checkCaughtUp()
	return seen
}

func (c *Copy) endStream() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stream.up = false
}

func (c *Copy) caughtUpSignal() chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stream.caughtUpCh
}

// rounded notes when the stream has told of every document. c.mu is held.
func (c *Copy) checkCaughtUp() {
	if len(c.stream.pending) == 0 && c.stream.caughtUp < c.stream.number {
		c.stream.caughtUp = c.stream.number
		close(c.stream.caughtUpCh)
		c.broadcast()
	}
}

// hear takes an event of the stream. Those of one document are heard one after another, and those of several at once.
func (c *Copy) receive(e client.DocumentEvent) error {
	if e.Kind == "state" {
		if e.Fresh {
			c.setConnectivity(nil)
		} else {
			c.setConnectivity(message.Errorf(message.Unavailable, "no majority of owners has responded for %s", time.Duration(e.SinceMS)*time.Millisecond))
		}
		return nil
	}
	if e.Kind == "current" && c.skipIfCurrent(e) {
		return nil
	}
	select {
	case c.eventSlots <- struct{}{}:
	case <-c.ctx.Done():
		return c.ctx.Err()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	waiting, busy := c.inbox[e.Name]
	c.inbox[e.Name] = append(waiting, streamEvent{c.stream.number, e})
	if !busy {
		c.tasks.Go(func() { c.drainInbox(e.Name) })
	}
	return nil
}

// confirms takes an event that says no more than that a document at rest is current, and reports whether e is one. A stream begins with
// such an event for each unchanged document, whose content then stays in the file.
func (c *Copy) skipIfCurrent(e client.DocumentEvent) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.docs[e.Name]
	if _, busy := c.inbox[e.Name]; busy || x == nil || !x.Asked || x.Rev != e.Rev || !offline.AtRest(x) {
		return false
	}
	delete(c.stream.pending, e.Name)
	c.checkCaughtUp()
	return true
}

// hearAll hears what was told of a document.
func (c *Copy) drainInbox(name string) {
	for {
		c.mu.Lock()
		waiting := c.inbox[name]
		if len(waiting) == 0 {
			delete(c.inbox, name)
			c.mu.Unlock()
			return
		}
		c.inbox[name] = waiting[1:]
		c.mu.Unlock()
		c.applyEvent(waiting[0])
		<-c.eventSlots
	}
}

func (c *Copy) applyEvent(e streamEvent) {
	s := &offline.Step{Kind: offline.Heard, Rev: e.Rev, From: e.From, Hash: e.Hash, Edits: e.Edits, Changes: e.Changes, Document: e.Document}
	switch e.Kind {
	case "gone":
		s.Kind = offline.Removed
	case "fell_back":
		s = &offline.Step{Kind: offline.Strange}
	}
	err := c.step(e.Name, false, func(x *offline.Copy) (*offline.Step, error) {
		if e.Kind == "fell_back" {
			if x.Rev >= e.Rev { // an earlier stream has reported the same loss, and the copy has recovered from it
				return nil, nil
			}
			c.noteRollback(e.Name, x, e.From, e.Rev)
		} else if e.Document != nil && !e.Fresh && c.hasRollback(e.Name) { // it may have what is lost
			return nil, nil
		}
		if s.Kind == offline.Heard && s.Rev == x.Rev && x.Asked && !x.Stale && x.Sent == nil && !x.Gone || s.Kind == offline.Removed && x.Asked && !x.There() {
			return nil, nil // it is known
		}
		return s, nil
	})
	if err == nil && e.Document != nil && e.Fresh {
		err = c.redo(e.Name, e.Edits)
	}
	if x := c.find(e.Name); x != nil && x.Stale {
		wait.Signal(c.renew)
	}
	c.mu.Lock()
	if err != nil {
		c.stream.cancel(err) // the next one tells it again
	} else if e.stream == c.stream.number && (e.Fresh || e.Kind != "document") {
		delete(c.stream.pending, e.Name)
		c.checkCaughtUp()
	}
	c.mu.Unlock()
	c.send(e.Name)
}

// sendAll sends what waits.
func (c *Copy) sendAll() {
	c.mu.Lock()
	var names []string
	for name, x := range c.docs {
		if x.Ready() {
			names = append(names, name)
		}
	}
	c.mu.Unlock()
	for _, name := range names {
		c.send(name)
	}
}

// send has the edits of a document be sent, unless they are being sent.
func (c *Copy) send(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x := c.docs[name]; x == nil || !x.Ready() || c.sending[name] || !c.stream.up || c.ctx.Err() != nil {
		return
	}
	c.sending[name] = true
	c.tasks.Go(func() {
		select {
		case c.sendSlots <- struct{}{}:
			defer func() { <-c.sendSlots }()
		case <-c.ctx.Done():
			return
		}
		err := c.sendOne(name)
		c.mu.Lock()
		delete(c.sending, name)
		c.mu.Unlock()
		if err == nil {
			c.send(name) // what has come at the last moment
		}
	})
}

// sendOne sends a document's edits, one set after another, until there are none or there is no stream. An
// error is one of the file.
func (c *Copy) sendOne(name string) error {
	for wait := minBackoff; c.ctx.Err() == nil; {
		err := c.step(name, true, func(x *offline.Copy) (*offline.Step, error) {
			if !x.Ready() || x.Sent != nil {
				return nil, nil
			}
			return &offline.Step{Kind: offline.Taken, ID: client.NewDocumentID()}, nil
		})
		c.mu.Lock()
		x, up := c.docs[name], c.stream.up
		c.mu.Unlock()
		if err != nil || x == nil || !x.Ready() || x.Sent == nil || !up {
			return err
		}
		s, err := c.sendEdit(name, x)
		if err != nil {
			c.pause(wait, nil)
			wait = min(2*wait, maxBackoff)
			continue
		}
		wait = minBackoff
		if err := c.step(name, false, func(*offline.Copy) (*offline.Step, error) { return s, nil }); err != nil {
			return err
		}
	}
	return nil
}

// edit asks for what is under way, and returns what has become of it. An error says that it is to be asked for again.
func (c *Copy) sendEdit(name string, x *offline.Copy) (*offline.Step, error) {
	ctx, cancel := context.WithTimeout(c.ctx, requestTimeout)
	defer cancel()
	if x.Sent.Removal {
		if err := c.up.DropDocument(ctx, name, x.Sent.Rev); err != nil && message.CodeOf(err) != message.Missing {
			return refusalStep(x, err)
		}
		return &offline.Step{Kind: offline.Answered, ID: x.Sent.ID}, nil
	}
	if x.Document.Keyed && x.Sent.Rev == 0 { // an edit would make one whose entries have an order
		empty := &client.Document{ID: x.Document.ID, Keyed: true}
		if _, err := c.up.PutDocument(ctx, name, empty, client.NoVersion); err != nil && message.CodeOf(err) != message.Conflict {
			return refusalStep(x, err)
		}
	}
	e, err := c.up.EditDocument(ctx, name, x.Sent.Edit(now()-c.o.Yield.Milliseconds()), client.AnyVersion)
	if err != nil {
		return refusalStep(x, err)
	}
	c.mu.Lock()
	c.acked.add(name, x.Sent, e.Rev)
	c.mu.Unlock()
	return &offline.Step{Kind: offline.Answered, ID: x.Sent.ID, Rev: e.Rev, Hash: e.Hash, Met: e.Met, Dropped: e.Dropped}, nil
}

// refusal is the step that an error is, unless another node, or the same one later, may say something else.
func refusalStep(x *offline.Copy, err error) (*offline.Step, error) {
	var said *message.Error
	status := message.CodeOf(err).HTTPStatus()
	if x.Sent.Removal && status == http.StatusPreconditionFailed {
		return &offline.Step{Kind: offline.Refused, ID: x.Sent.ID, Code: message.Conflict}, nil
	}
	if !errors.As(err, &said) || status >= 499 && said.Code != message.OutOfMemory && said.Code != message.Unsupported || status == http.StatusConflict || status == http.StatusPreconditionFailed {
		return nil, err
	}
	return &offline.Step{Kind: offline.Refused, ID: x.Sent.ID, Code: said.Code, Text: strings.TrimSpace(err.Error())}, nil
}
