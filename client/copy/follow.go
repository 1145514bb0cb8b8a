package copy

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file keeps the copy connected. follow opens one stream after another. For each, connect lists the watched namespaces,
// watches all documents, and starts sending their edits. Data then flows in both directions, with one goroutine for each
// document that has work:
//
//	from the cluster   receive ─▶ c.inbox ─▶ drainInbox ─▶ applyEvent
//	to the cluster     send ─▶ sendEdits ─▶ sendEdit
//
// Both change a document only through c.step(name, lasting, f), which calls f with the document's state, and applies and stores
// the step that f returns, if any. always(s) is the f that returns s.
//
// A stream is replaced (renewed) after a failure, when the set of documents changes, and when Sync asks for it. Sync does so
// because a new stream reports the current version of every document. It then waits until that stream has caught up.

const (
	requestTimeout = 10 * time.Second // for one request upstream
	catchUpTimeout = time.Second      // for a stream to catch up before it is replaced
	listInterval   = 30 * time.Second // between listings that look for new documents
	listPageSize   = 1000             // in documents
)

// retryBackoff separates the attempts to connect, and to send an edit.
var retryBackoff = backoff.Exponential{First: 100 * time.Millisecond, Max: 15 * time.Second}

// stream is the state of the watch that reports all documents. It has caught up when it has reported each of them once.
type stream struct {
	number     int             // streams are numbered from 1
	caughtUp   int             // the number of the last stream that has caught up
	names      map[string]bool // the documents that it watches
	pending    map[string]bool // those that it has not reported yet
	caughtUpCh chan struct{}   // closed when pending is empty
	state      Kind            // Online or Offline, as last reported
	offlineErr error           // why the cluster cannot be reached
	up         bool            // it has started and not ended
	// cancel ends the stream. connect treats the cause as a failure, unless it is errRenewed.
	cancel context.CancelCauseFunc
}

// streamEvent is an event, with the number of the stream that delivered it.
type streamEvent struct {
	stream int
	client.DocumentEvent
}

// pause waits for up to d, with jitter, or until early receives. It returns false if the copy is closed.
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

// follow keeps a stream open, and reconnects with exponential backoff.
func (c *Copy) follow() {
	delay := retryBackoff.First
	for c.ctx.Err() == nil {
		began := time.Now()
		err := c.connect()
		if err == nil { // a new stream was requested
			continue
		}
		c.setConnectivity(err)

		if time.Since(began) > retryBackoff.Max { // the stream has worked for a while
			delay = retryBackoff.First
		}
		if !c.pause(delay, c.renew) {
			return
		}
		delay = retryBackoff.Next(delay)
	}
}

// setConnectivity records whether the cluster is reachable, and queues an event if that has changed. err is nil if it is.
func (c *Copy) setConnectivity(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kind := Online
	if err != nil {
		kind = Offline
	}
	c.stream.offlineErr = err
	if kind == c.stream.state || c.ctx.Err() != nil {
		return
	}
	c.stream.state = kind
	c.events = append(c.events, Event{Kind: kind, Err: err})
	c.broadcast()
}

// connect opens a stream and receives from it until it fails. It returns nil if a new stream was requested.
func (c *Copy) connect() error {
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	if err := c.identify(ctx); err != nil {
		return err
	}

	// The stream gets its number as late as possible, so that it also serves a Sync that follows Open at once.
	select {
	case <-c.renew: // this stream satisfies the request
	default:
	}
	c.mu.Lock()
	c.stream.number++
	c.stream.cancel = cancel
	c.mu.Unlock()

	// List the watched namespaces, which also adds their new documents to the copy. Then start the stream, and the sending of edits.
	l, _, err := c.list(ctx)
	if err != nil {
		return err
	}
	seen := c.beginStream(l)
	c.tasks.Go(func() { c.renewWhenRequested(ctx, cancel) })
	c.setConnectivity(nil)
	c.sendAll()
	defer c.endStream()

	if len(seen) == 0 { // a watch needs a document, so only wait for the stream to be replaced
		<-ctx.Done()
	} else {
		err = c.up.WatchDocuments(ctx, seen, c.receive)
		if err == nil {
			err = message.Errorf(message.Unavailable, "the stream ended")
		}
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

// renewWhenRequested runs alongside a stream, whose context is ctx. It looks for new documents periodically, and cancels the stream
// with errRenewed when a new one is requested. It first tries a shortcut, c.confirm, which compares the copy with a new listing. If
// all documents are current, the open stream counts as a new one that has caught up, and stays open.
func (c *Copy) renewWhenRequested(ctx context.Context, cancel context.CancelCauseFunc) {
	ticker := time.NewTicker(listInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			_, foundNew, _ := c.list(ctx) // after an error, the next tick tries again
			if foundNew {
				wait.Signal(c.renew)
			}
		case <-c.renew:
			attempted, current := c.confirm(ctx)
			if current {
				continue
			}
			if !attempted { // the shortcut did not apply, so confirm has not yet given the stream time to catch up
				c.awaitCaughtUp(ctx)
			}
			cancel(errRenewed)
			return
		case <-ctx.Done():
			return
		}
	}
}

// awaitCaughtUp gives the open stream up to catchUpTimeout to report all its documents.
func (c *Copy) awaitCaughtUp(ctx context.Context) {
	timeout := time.NewTimer(catchUpTimeout)
	defer timeout.Stop()
	select {
	case <-c.caughtUpSignal():
	case <-timeout.C:
	case <-ctx.Done():
	}
}

var errRenewed = errors.New("the stream was replaced by a new one")

// identify asks the upstream for its cluster's ID, and records it.
func (c *Copy) identify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	d, err := c.up.Directory(ctx)
	if err != nil {
		return err
	}
	return c.setCluster(d.Settings.Cluster)
}

// setCluster records the copy's cluster. If that has changed, all documents become stale.
func (c *Copy) setCluster(cluster string) error {
	c.mu.Lock()
	old := c.cluster
	c.mu.Unlock()
	if cluster == old {
		return nil
	}

	if old != "" { // versions of different clusters are not comparable, which the step Reset records
		for _, name := range c.Names() {
			if err := c.step(name, notLasting, always(&offline.Step{Kind: offline.Reset})); err != nil {
				return err
			}
		}
	}

	c.mu.Lock()
	c.cluster = cluster
	c.mu.Unlock()
	return c.keeper.Belong(cluster)
}

// beginStream resets c.stream for a stream of all documents, and returns the versions that the copy has of them. A document is
// pending unless the listing l shows that the copy already has its current version. Pending documents come first in the result,
// so that the stream reports them first.
func (c *Copy) beginStream(l listing) []client.Seen {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := make([]client.Seen, 0, len(c.docs))
	c.stream.pending = map[string]bool{}
	c.stream.caughtUpCh = make(chan struct{})
	c.stream.up = true
	c.stream.names = make(map[string]bool, len(c.docs))

	for name, x := range c.docs {
		s := client.Seen{Name: name}
		if x.Asked && !x.Stale && x.Rev != 0 { // otherwise s has no version, which asks for the whole document
			s.Rev = x.Rev
			s.Hash = offline.Hash(x)
		}
		seen = append(seen, s)
		c.stream.names[name] = true
		if !l.agrees(name, x) {
			// Move it to the end of the pending documents, which are at the front of seen.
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

// checkCaughtUp marks the stream as caught up once it has reported every document. c.mu is held.
func (c *Copy) checkCaughtUp() {
	if len(c.stream.pending) == 0 && c.stream.caughtUp < c.stream.number {
		c.stream.caughtUp = c.stream.number
		close(c.stream.caughtUpCh)
		c.broadcast()
	}
}

// receive queues an event of the stream. Each document's events are applied in order, and different documents concurrently.
func (c *Copy) receive(e client.DocumentEvent) error {
	if e.Kind == client.DocumentState { // not about a document: Fresh says whether the cluster is reachable
		if e.Fresh {
			c.setConnectivity(nil)
		} else {
			silence := time.Duration(e.SinceMS) * time.Millisecond
			c.setConnectivity(message.Errorf(message.Unavailable, "no majority of owners has responded for %s", silence))
		}
		return nil
	}
	if e.Kind == client.DocumentCurrent && c.skipIfCurrent(e) {
		return nil
	}

	// Wait for a slot, so that a slow Keeper holds up the stream instead of filling the memory. drainInbox releases it.
	select {
	case c.eventSlots <- struct{}{}:
	case <-c.ctx.Done():
		return c.ctx.Err()
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	waiting, busy := c.inbox[e.Name] // a document has an entry, even an empty one, while drainInbox runs for it
	c.inbox[e.Name] = append(waiting, streamEvent{c.stream.number, e})
	if !busy {
		c.tasks.Go(func() { c.drainInbox(e.Name) })
	}
	return nil
}

// skipIfCurrent handles an event that only confirms that an idle document is current, and reports whether e is one. A stream begins
// with such an event for each unchanged document, whose content then need not be loaded from the file.
func (c *Copy) skipIfCurrent(e client.DocumentEvent) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.docs[e.Name]
	if _, busy := c.inbox[e.Name]; busy || x == nil {
		return false
	}
	sameVersion := x.Asked && x.Rev == e.Rev
	if !sameVersion || !offline.AtRest(x) {
		return false
	}

	delete(c.stream.pending, e.Name)
	c.checkCaughtUp()
	return true
}

// drainInbox applies the queued events of a document.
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

// applyEvent applies one event of the stream to its document, and then starts sending the document's edits.
func (c *Copy) applyEvent(e streamEvent) {
	// Apply the event as a step, unless it must be ignored. After a rollback (the cluster has lost versions of a live document),
	// noteRollback remembers which of this copy's edits are affected. redo reapplies them when a confirmed whole document arrives.
	s := eventStep(&e.DocumentEvent)
	err := c.step(e.Name, notLasting, func(x *offline.Copy) (*offline.Step, error) {
		if e.Kind == client.DocumentRolledBack {
			// The versions between e.From and e.Rev are lost. A copy that has reached e.Rev has recovered from that already.
			if x.Rev >= e.Rev {
				return nil, nil
			}
			c.noteRollback(e.Name, x, e.From, e.Rev)
			return s, nil
		}
		unconfirmed := e.Document != nil && !e.Fresh // a whole document that is not known to be the newest version
		if unconfirmed && c.hasRollback(e.Name) {    // it may still contain the lost versions
			return nil, nil
		}
		if alreadyKnown(x, s) {
			return nil, nil
		}
		return s, nil
	})
	if err == nil && e.Document != nil && e.Fresh {
		err = c.redo(e.Name, e.Edits)
	}
	if x := c.find(e.Name); x != nil && x.Stale {
		wait.Signal(c.renew) // only a new stream sends the whole document again
	}

	// The stream has now reported this document, unless the event was an unconfirmed version, or came from an earlier stream.
	c.mu.Lock()
	confirmed := e.Fresh || e.Kind != client.DocumentWhole
	if err != nil {
		c.stream.cancel(err) // the next stream reports it again
	} else if confirmed && e.stream == c.stream.number {
		delete(c.stream.pending, e.Name)
		c.checkCaughtUp()
	}
	c.mu.Unlock()

	c.send(e.Name)
}

// eventStep converts an event of the stream to a step of its document.
func eventStep(e *client.DocumentEvent) *offline.Step {
	if e.Kind == client.DocumentRolledBack {
		return &offline.Step{Kind: offline.Reset} // makes the document stale, so that it is fetched again
	}
	s := &offline.Step{
		Kind:     offline.Heard,
		Rev:      e.Rev,
		From:     e.From,
		Hash:     e.Hash,
		Edits:    e.Edits,
		Changes:  e.Changes,
		Document: e.Document,
	}
	if e.Kind == client.DocumentGone {
		s.Kind = offline.Removed
	}
	return s
}

// alreadyKnown reports whether a step from the stream tells the document x nothing new.
func alreadyKnown(x *offline.Copy, s *offline.Step) bool {
	if !x.Asked {
		return false
	}
	switch s.Kind {
	case offline.Heard:
		sameVersion := s.Rev == x.Rev && !x.Stale && !x.Gone
		return sameVersion && x.Sent == nil // with edits in flight, the event may show that they were applied
	case offline.Removed:
		return !x.There()
	}
	return false
}

// sendAll starts sending the edits of every document that has any.
func (c *Copy) sendAll() {
	c.mu.Lock()
	var names []string
	for name, x := range c.docs {
		if x.Ready() { // it has something to send
			names = append(names, name)
		}
	}
	c.mu.Unlock()

	for _, name := range names {
		c.send(name)
	}
}

// send starts sending the edits of a document, unless they are being sent already.
func (c *Copy) send(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.docs[name]
	hasEdits := x != nil && x.Ready()
	if !hasEdits || c.sending[name] {
		return
	}
	if !c.stream.up || c.ctx.Err() != nil {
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
		err := c.sendEdits(name)
		c.mu.Lock()
		delete(c.sending, name)
		c.mu.Unlock()
		if err == nil { // after an error of the Keeper, sending again at once would loop
			c.send(name) // an edit that was made after sendEdits ended has found c.sending still set
		}
	})
}

// sendEdits sends a document's edits, one set after another, until none is left or the stream is down. It returns only errors of the
// Keeper.
func (c *Copy) sendEdits(name string) error {
	delay := retryBackoff.First
	for c.ctx.Err() == nil {
		// Take the next set of edits, unless one is in flight. Its ID is durable before it is sent, so a retry has the same one.
		const lasting = true
		err := c.step(name, lasting, func(x *offline.Copy) (*offline.Step, error) {
			if !x.Ready() || x.Sent != nil {
				return nil, nil
			}
			return &offline.Step{Kind: offline.Taken, ID: client.NewDocumentID()}, nil
		})

		// Stop if there is nothing to send. If the stream is down, the next one resumes the sending.
		c.mu.Lock()
		x := c.docs[name]
		streamUp := c.stream.up
		c.mu.Unlock()
		if err != nil {
			return err
		}
		inFlight := x != nil && x.Ready() && x.Sent != nil
		if !inFlight || !streamUp {
			return nil
		}

		result, err := c.sendEdit(name, x)
		if err != nil {
			c.pause(delay, nil)
			delay = retryBackoff.Next(delay)
			continue
		}
		delay = retryBackoff.First
		if err := c.step(name, notLasting, always(result)); err != nil {
			return err
		}
	}
	return nil
}

// sendEdit sends the set of edits in x.Sent, and returns the step for the result. An error means that it must be retried.
func (c *Copy) sendEdit(name string, x *offline.Copy) (*offline.Step, error) {
	ctx, cancel := context.WithTimeout(c.ctx, requestTimeout)
	defer cancel()

	if x.Sent.Removal { // the edit deletes the document, provided that it is still at x.Sent.Rev
		err := c.up.DropDocument(ctx, name, x.Sent.Rev)
		if err != nil && message.CodeOf(err) != message.Missing { // Missing: it is gone already, which is what was wanted
			return refusalStep(x, err)
		}
		return &offline.Step{Kind: offline.Answered, ID: x.Sent.ID}, nil
	}

	// A document is either keyed or ordered. An edit of a missing document would create an ordered one, so create a keyed one
	// first.
	if x.Document.Keyed && x.Sent.Rev == 0 { // Rev 0: the copy has seen no version in the cluster
		empty := &client.Document{ID: x.Document.ID, Keyed: true}
		_, err := c.up.PutDocument(ctx, name, empty, client.NoVersion)
		if err != nil && message.CodeOf(err) != message.Conflict { // Conflict: it exists already
			return refusalStep(x, err)
		}
	}

	// Edits from before this time do not replace or remove what others have changed since (COPY4).
	yieldBefore := now() - c.o.Yield.Milliseconds()
	edited, err := c.up.EditDocument(ctx, name, x.Sent.Edit(yieldBefore), client.AnyVersion)
	if err != nil {
		return refusalStep(x, err)
	}
	c.mu.Lock()
	c.acked.add(name, x.Sent, edited.Rev) // in case the cluster loses this version
	c.mu.Unlock()
	return &offline.Step{
		Kind:    offline.Answered,
		ID:      x.Sent.ID,
		Rev:     edited.Rev,
		Hash:    edited.Hash,
		Met:     edited.Met,
		Dropped: edited.Dropped,
	}, nil
}

// statusCanceled is the HTTP status of a request that its client has given up. Higher statuses are failures of the server.
const statusCanceled = 499

// refusalStep returns the step for a permanent refusal. It returns err itself if a retry may have another result. It classifies
// the codes by their HTTP statuses.
func refusalStep(x *offline.Copy, err error) (*offline.Step, error) {
	status := message.CodeOf(err).HTTPStatus()
	if x.Sent.Removal && status == http.StatusPreconditionFailed { // others have changed the document, so it stays
		return &offline.Step{Kind: offline.Refused, ID: x.Sent.ID, Code: message.Conflict}, nil
	}

	var refusal *message.Error
	if !errors.As(err, &refusal) { // a failure of the network, and not a reply
		return nil, err
	}
	permanent := refusal.Code == message.OutOfMemory || refusal.Code == message.Unsupported // despite their 5xx statuses
	temporaryFailure := status >= statusCanceled && !permanent
	// Unlike a removal, an edit is sent without a condition on the version, so a conflict does not refuse it for good.
	conflict := status == http.StatusConflict || status == http.StatusPreconditionFailed
	if temporaryFailure || conflict {
		return nil, err
	}
	return &offline.Step{
		Kind: offline.Refused,
		ID:   x.Sent.ID,
		Code: refusal.Code,
		Text: strings.TrimSpace(err.Error()),
	}, nil
}
