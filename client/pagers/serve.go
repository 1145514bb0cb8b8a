package pagers

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client/documents"
	"dmalloc/client/locks"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/sys/caller"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file runs one instance of a pager. Serve repeats these steps, and steps 2 to 4 are one term:
//
//  1. serveTerm waits as a standby for the namespace's lock.
//  2. poll fetches calls from the broker, in a loop.
//  3. start runs each call in a goroutine: claim waits for the document's previous call, handle runs the user's Handler, and
//     answer sends its results.
//  4. When the lock is lost or Serve's context ends, end waits for the handlers and releases the lock.

// retryDelay is the pause after a failure of the cluster.
const retryDelay = 250 * time.Millisecond

// defaultTTL lets a standby take over and answer within the 5 s that a request has by default. Only the lock's expiry starts a
// takeover, so an instance that is merely cut off has stopped by then.
const defaultTTL = 3 * time.Second

// Handler answers a call. Handlers run concurrently for different documents, and must return when ctx ends. The results mean:
//
//	nil, nil             accept the write, or keep what is cached
//	a document, nil      store this document instead; its entries need no IDs or sigs
//	nil, ErrNoDocument   the document does not exist, so remove it from the cache
//	nil, Reject(…)       refuse permanently
//	nil, another error   fail for now; the client gets PagerUnavailable and the error's text, and may retry
//
// A handler that reads or changes other documents must pass ctx on. That lets the cluster serve these requests ahead of the ones
// that wait for the handler, and refuse a cycle.
type Handler func(ctx context.Context, c *Call) (*document.Document, error)

// Config is what a pager does. Every field is optional.
type Config struct {
	// Load answers Read and Watch. Without it, the cached documents are all that there is.
	Load Handler
	// Write answers Put, Edit and Delete. Without it, all writes are rejected.
	Write Handler
	// Unwatch answers Unwatch. When the instance stops serving, it is also called for each document that is still watched; its
	// results are ignored then.
	Unwatch Handler
	// Active runs while this instance serves the namespace, for example to push documents. ctx ends when it no longer does, and
	// when the namespace's options change. Active is then called again with the new ones.
	Active func(ctx context.Context, options json.RawMessage)

	// Holder names this instance in errors and listings. "" means HOST:PID.
	Holder string
	// TTL is how long a standby waits after this instance has crashed. 0 means 3 seconds.
	TTL time.Duration
	// Log gets takeovers and failures. nil means slog.Default.
	Log *slog.Logger
}

// Pager is one instance of a namespace's custom pager. It is safe for concurrent use.
type Pager struct {
	client    PagerClient
	namespace string
	cfg       Config
	token     atomic.Uint64 // the lock's fencing token during a term, and otherwise 0
}

// NewPager returns a pager for a namespace. It does nothing until Serve is called, and ignores an idempotency key.
func (pc PagerClient) NewPager(namespace string, cfg Config) *Pager {
	pc.store = pc.store.Unkeyed()
	cfg.TTL = cmp.Or(cfg.TTL, defaultTTL)
	cfg.Log = cmp.Or(cfg.Log, slog.Default()).With("namespace", namespace)
	return &Pager{client: pc, namespace: namespace, cfg: cfg}
}

// Push stores a new version of a document, or removes it from the cache if d is nil. See [PagerClient.PushDocument]. It fails with
// Fenced unless this instance is the active one.
func (p *Pager) Push(ctx context.Context, id string, d *document.Document) (documents.Edited, error) {
	if err := scope.Refuse(ctx); err != nil {
		return documents.Edited{}, err
	}
	token := p.token.Load()
	if token == 0 {
		return documents.Edited{}, message.Errorf(message.Fenced, "cannot push or evict %s: this instance is not serving namespace %s; nothing was changed; push from a handler or from the Active function", message.Quote(id), p.namespace)
	}
	return p.client.PushDocument(ctx, p.namespace+"/"+id, token, d)
}

// Serve serves the namespace until ctx ends, and then hands over to a standby and returns nil. While another instance is active,
// it waits as a standby. It outlasts failures of the cluster, and returns an error only if retrying cannot help, as when the
// namespace has no custom pager.
func (p *Pager) Serve(ctx context.Context) error {
	for {
		err := p.serveTerm(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case idempotency.IsCertain(err) || message.CodeOf(err) == message.Canceled: // a final refusal, or the connection was closed
			return err
		}
		p.cfg.Log.Warn("pager is not serving, and will try again", "error", err)
		wait.Sleep(ctx, retryDelay)
	}
}

// term is one period in which an instance holds the lock, and is therefore the active one.
type term struct {
	*Pager
	lock     *locks.Handle
	handlers sync.WaitGroup // the goroutines of the calls
	slots    chan struct{}  // a semaphore that bounds those goroutines, even if their handlers ignore the deadline
	running  sync.Map       // for each document whose handler runs, a channel that is closed afterwards: see claim

	// Only the polling goroutine uses these.
	options    json.RawMessage // those that Config.Active was last started with
	stopActive func()          // stops Config.Active, and waits for it
	watched    map[string]bool // the documents that have had a Watch call and no Unwatch call
}

// serveTerm waits as a standby until it gets the lock, and then serves until it loses the lock or ctx ends.
func (p *Pager) serveTerm(ctx context.Context) error {
	if err := p.client.checkNamespace(ctx, p.namespace); err != nil {
		return err
	}

	// Wait for the lock. If another instance has it, Waiting is called, and this one lists itself as a standby meanwhile.
	var announcer sync.WaitGroup
	defer announcer.Wait()
	standby, endStandby := context.WithCancel(ctx)
	options := locks.Options{
		TTL:    p.cfg.TTL,
		Holder: p.cfg.Holder,
		Waiting: func(held locks.Info) {
			p.cfg.Log.Info("pager is on standby", "active", held.Holder)
			announcer.Go(func() { p.announceStandby(standby) })
		},
	}
	lock, err := locks.Hold(ctx, p.client.locks, message.PagerLock(p.namespace), options)
	endStandby()
	if err != nil {
		return err
	}

	p.cfg.Log.Info("pager is active")
	p.token.Store(lock.Token())
	t := &term{
		Pager:      p,
		lock:       lock,
		slots:      make(chan struct{}, paging.MaxOpenCalls+paging.MaxCalls), // more than the calls that can be open at once
		stopActive: func() {},
		watched:    map[string]bool{},
	}
	defer t.end(context.WithoutCancel(ctx))

	// Serve until ctx ends or the lock is lost.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopWatchingLock := context.AfterFunc(lock.Context(), cancel)
	defer stopWatchingLock()
	err = t.poll(ctx)
	return cmp.Or(context.Cause(lock.Context()), err) // the loss of the lock says more than the cancellation that it caused
}

// end releases the lock only after the handlers have returned, so that they do not overlap with a successor's.
func (t *term) end(ctx context.Context) {
	t.stopActive()
	t.handlers.Wait()
	t.token.Store(0)

	release, cancel := context.WithTimeout(ctx, rpc.CleanupTimeout)
	defer cancel()
	_ = t.lock.Unlock(release) // otherwise it expires

	// Tell the program that its documents are no longer watched through this instance.
	deadline := time.Now().Add(paging.CallTimeout)
	for id := range t.watched {
		c := &Call{ID: documents.NewDocumentID(), Kind: Unwatch, Document: id, Options: t.options, Deadline: deadline}
		_, _ = t.handle(ctx, c)
	}
}

// poll starts a handler for each call until ctx ends or the cluster refuses.
func (t *term) poll(ctx context.Context) error {
	var next Poll
	// After a failover of the broker (Batch.Reset), the cluster must be told again which documents are watched. unreported has
	// those that are still to be sent, and each poll carries up to MaxIDs of them.
	var unreported []string
	for ctx.Err() == nil {
		next.Watched = unreported[:min(len(unreported), paging.MaxIDs)]
		b, err := t.client.PollPager(ctx, t.namespace, t.lock.Token(), next)
		if err != nil {
			if idempotency.IsCertain(err) || message.CodeOf(err) == message.Fenced { // a final refusal, or the lock is lost
				return err
			}
			wait.Sleep(ctx, retryDelay)
			continue
		}

		unreported = unreported[len(next.Watched):]
		if b.Reset {
			unreported = slices.Collect(maps.Keys(t.watched))
		}
		next.Cursor = b.Cursor
		next.Wait = paging.MaxWait // the first poll does not wait, so that Config.Active gets its options at once

		if !bytes.Equal(b.Options, t.options) {
			t.options = b.Options
			t.restartActive(ctx, b.Options)
		}
		for _, c := range b.Calls {
			t.start(ctx, c)
		}
	}
	return ctx.Err()
}

// restartActive stops Config.Active if it is running, and starts it with new options.
func (t *term) restartActive(ctx context.Context, options json.RawMessage) {
	if t.cfg.Active == nil {
		return
	}
	t.stopActive()
	ctx, cancel := context.WithCancel(ctx)
	var active sync.WaitGroup
	active.Go(func() { t.cfg.Active(ctx, options) })
	t.stopActive = func() {
		cancel()
		active.Wait()
	}
}

// start runs the handler of a call in the background, and sends its answer. It waits if too many handlers are running.
func (t *term) start(ctx context.Context, c *Call) {
	select {
	case t.slots <- struct{}{}:
	case <-ctx.Done():
		return
	}

	switch c.Kind {
	case Watch:
		t.watched[c.Document] = true
	case Unwatch:
		delete(t.watched, c.Document)
	}

	t.handlers.Go(func() {
		defer func() { <-t.slots }()
		release, ok := t.claim(ctx, c)
		if !ok {
			return
		}
		d, err := t.handle(ctx, c)
		release()
		// If the end of the term has interrupted the handler, do not answer. The call then goes to the successor.
		if err == nil || ctx.Err() == nil {
			t.answer(context.WithoutCancel(ctx), c, d, err)
		}
	})
}

// claim waits until the document's previous handler has returned. That is needed after a timeout or a failover, when the cluster
// sends the next call without an answer to the previous one. ok is false if the call's deadline passes first.
func (t *term) claim(ctx context.Context, c *Call) (release func(), ok bool) {
	ctx, cancel := context.WithDeadline(ctx, c.Deadline)
	defer cancel()

	done := make(chan struct{})
	for {
		previous, busy := t.running.LoadOrStore(c.Document, done)
		if !busy {
			return func() {
				t.running.Delete(c.Document)
				close(done)
			}, true
		}
		select {
		case <-previous.(chan struct{}):
		case <-ctx.Done():
			return nil, false
		}
	}
}

// handle runs the user's handler. Like net/http, it confines a panic to its call.
func (t *term) handle(ctx context.Context, c *Call) (d *document.Document, err error) {
	h := t.cfg.Load
	switch {
	case c.Kind == Unwatch:
		h = t.cfg.Unwatch
	case c.Kind.IsWrite():
		h = t.cfg.Write
		if h == nil {
			return nil, Reject("these documents cannot be changed")
		}
	}
	if h == nil {
		return nil, nil
	}

	defer func() {
		if v := recover(); v != nil {
			t.cfg.Log.Error("pager's handler panicked",
				"call", c.Kind, "document", c.Document, "panic", v, "stack", string(debug.Stack()))
			d, err = nil, errors.New("its handler panicked")
		}
	}()

	ctx, cancel := context.WithDeadline(ctx, c.Deadline)
	defer cancel()
	// Skip a call that is over. Unwatch always runs: the document has left t.watched or the term ends, so no other follows.
	if err := ctx.Err(); err != nil && c.Kind != Unwatch {
		return nil, err
	}
	// The context names this call, so that the cluster can recognize the requests that the handler makes.
	return h(caller.With(ctx, caller.Handler(c.Handle)), c)
}

// answer sends a handler's results to the cluster, and logs failures. If the document is invalid, it fails the call instead.
func (t *term) answer(ctx context.Context, c *Call, d *document.Document, refusal error) {
	ctx, cancel := context.WithDeadline(ctx, c.Deadline.Add(paging.MaxWait)) // a handler may have run until c.Deadline
	defer cancel()
	err := t.client.AnswerPager(ctx, t.namespace, t.lock.Token(), c.Handle, d, refusal)
	if message.CodeOf(err) == message.InvalidArgument {
		refusal = fmt.Errorf("its answer is invalid: %w", err)
		err = t.client.AnswerPager(ctx, t.namespace, t.lock.Token(), c.Handle, nil, refusal)
	}

	if errors.Is(refusal, ErrNoDocument) || errors.As(refusal, new(rejection)) {
		refusal = nil // these are regular answers
	}
	err = cmp.Or(refusal, err)
	if err != nil {
		t.cfg.Log.Warn("pager call failed", "call", c.Kind, "document", c.Document, "id", c.ID, "error", clip(err.Error()))
	}
}
