package copy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Upstream is the source of documents and the destination of edits. *client.Heap and *Web implement it.
type Upstream interface {
	// Directory identifies the cluster, in Settings.Cluster.
	Directory(ctx context.Context) (*message.Directory, error)
	Documents(ctx context.Context, ns, from string, limit int) (rows []client.DocumentRow, next string, err error)
	WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error
	EditDocument(ctx context.Context, name string, e *client.DocumentEdit, ifVersion uint64) (client.Edited, error)
	PutDocument(ctx context.Context, name string, d *client.Document, ifVersion uint64) (client.Edited, error)
	DropDocument(ctx context.Context, name string, ifVersion uint64) error
}

// Options configure a copy. The zero value is valid.
type Options struct {
	// Event receives the copy's events. It is called by one goroutine at a time, and may call the copy's methods, except Close.
	Event func(Event)
	// Yield is the age beyond which unsent edits no longer replace or remove entries that others have changed. 0 means one day.
	Yield time.Duration
	// Lazy makes Edit return before the file is synced. A machine crash may then lose the last edits, but a program crash does not.
	Lazy bool
	// Repair makes Open skip corrupt records instead of failing, and keep the original file with the suffix .damaged.
	Repair bool
}

// Keeper is the storage of a copy. Open uses a file, and nodes store the copy of a namespace in their cluster. Its methods are
// called concurrently, but by only one goroutine at a time for each document.
type Keeper interface {
	// Do applies a step to a document and stores it. It returns the resulting document, including any other changes that were made
	// to it in the storage. If lasting is set, the step must be durable when Do returns.
	Do(name string, x *offline.Copy, s *offline.Step, lasting bool) (*offline.Copy, error)
	// Forget removes a document, or stops watching a namespace if name is NAMESPACE/.
	Forget(name string) error
	// Follow records that a whole namespace is watched.
	Follow(ns string) error
	// Belong records the cluster that the documents belong to.
	Belong(cluster string) error
	Close() error
}

// Kept is the content of a Keeper when a copy is opened.
type Kept struct {
	Documents map[string]*offline.Copy
	Spaces    map[string]bool // namespaces that are watched as a whole
	Cluster   string          // the cluster that the documents belong to
}

// Copy is a local replica of a set of documents. It is safe for concurrent use.
type Copy struct {
	up         Upstream
	keeper     Keeper
	o          Options
	ctx        context.Context
	cancel     context.CancelFunc
	tasks      sync.WaitGroup
	sendSlots  chan struct{} // a semaphore for the documents whose edits are being sent
	wake       chan struct{} // wakes deliverEvents
	eventSlots chan struct{} // a semaphore for the stream events that are queued or being applied

	docLocks [64]chan struct{} // striped by name; they serialize each document's steps

	renew chan struct{} // asks follow for a new stream, which covers new and stale documents

	mu           sync.Mutex               // guards what follows
	docs         map[string]*offline.Copy // by name; a document in a file is only an outline until it is needed: see load
	unsettled    int                      // the number of docs that are not in sync with the cluster
	spaces       map[string]bool          // namespaces that are watched as a whole
	cluster      string                   // the cluster that the documents belong to
	stream       stream
	inbox        map[string][]streamEvent // stream events that have not been applied yet, by document
	sending      map[string]bool          // documents whose edits are being sent
	changed      map[string]bool          // documents with a pending Changed event
	withLosses   map[string]bool          // documents with pending Lost events
	events       []Event                  // the other pending events
	stateChanged chan struct{}            // closed by the next change
	acked        ackedEdits               // recent edits, in case the cluster loses them
	rollbacks    map[string]*rollback     // documents whose versions the cluster has lost, until they are received again
}

// Open opens or creates a copy. It needs no connection. Busy means that another process has the file open, and Corrupt that it is
// damaged: see Options.Repair. When ctx ends, background work stops, as with Close.
func Open(ctx context.Context, path string, up Upstream, o Options) (*Copy, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	f, err := openFile(path, o.Repair)
	if err != nil {
		return nil, err
	}
	return OpenIn(ctx, f, f.kept(), up, o), nil
}

// OpenIn opens a copy whose documents are not in a file. If ctx carries a transaction or a snapshot, the copy never connects,
// and Sync says why.
func OpenIn(ctx context.Context, k Keeper, has Kept, up Upstream, o Options) *Copy {
	o.Yield = cmp.Or(o.Yield, 24*time.Hour)
	c := &Copy{
		up:           up,
		keeper:       k,
		o:            o,
		sendSlots:    make(chan struct{}, 16),
		wake:         make(chan struct{}, 1),
		eventSlots:   make(chan struct{}, 64),
		renew:        make(chan struct{}, 1),
		docs:         has.Documents,
		spaces:       has.Spaces,
		cluster:      has.Cluster,
		inbox:        map[string][]streamEvent{},
		sending:      map[string]bool{},
		changed:      map[string]bool{},
		withLosses:   map[string]bool{},
		stateChanged: make(chan struct{}),
		rollbacks:    map[string]*rollback{},
	}
	for i := range c.docLocks {
		c.docLocks[i] = make(chan struct{}, 1)
	}
	c.ctx, c.cancel = context.WithCancel(ctx)
	if scope.Active(ctx) { // the copy starts as if closed; Sync then reports the reason
		c.cancel()
	}

	for name, x := range c.docs {
		if !x.Settled() {
			c.unsettled++
		}
		if len(x.Lost) > 0 { // conflicts that the program had not seen before the copy was closed
			c.withLosses[name] = true
		}
	}

	c.tasks.Go(c.follow) // connects, receives changes and sends edits
	c.tasks.Go(c.deliverEvents)
	return c
}

// Close stops syncing and releases the file. Edits that are not sent yet are sent after the next Open.
func (c *Copy) Close() error {
	c.mu.Lock()
	c.cancel() // under c.mu, because send checks c.ctx and starts a task under that lock; no new task starts after this
	c.mu.Unlock()
	c.tasks.Wait()
	return c.keeper.Close()
}

// load is like find, but returns the whole document: it reads the content from the file if the copy has only an outline.
func (c *Copy) load(name string) (*offline.Copy, error) {
	outline := c.find(name)
	if outline == nil || outline.Document != nil {
		return outline, nil
	}
	x, err := c.keeper.(*file).load(name) // only a file has outlines
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	// Store the result unless the entry was replaced meanwhile. No step can be using the outline, because a step loads first.
	if x != nil && c.docs[name] == outline {
		c.docs[name] = x
	}
	return x, nil
}

// find returns a document, or nil if the copy does not have it. The result may be an outline.
func (c *Copy) find(name string) *offline.Copy {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.docs[name]
}

// lockDocument serializes a document's steps. A step may wait for the network, so the lock is a channel: under testing/synctest,
// waiting for a mutex would stop the clock.
func (c *Copy) lockDocument(name string) (unlock func()) {
	stripe := crc32.ChecksumIEEE([]byte(name)) % uint32(len(c.docLocks))
	lock := c.docLocks[stripe]
	lock <- struct{}{}
	return func() { <-lock }
}

// MaxDocuments is the maximum number of documents in a copy.
const MaxDocuments = 10_000

// Entry returns a new document entry with a random ID and signature. v is marshaled as JSON, and its members become the entry's.
func Entry(v any) client.DocumentEntry {
	body, err := json.Marshal(v)
	if err != nil {
		body = []byte(err.Error()) // Edit will reject this, because it is not a JSON object
	}
	return client.DocumentEntry{ID: client.NewDocumentID(), Sig: client.NewDocumentID(), Body: body}
}

// Watch adds documents to the copy, whether or not they exist yet. NAMESPACE/ stands for all documents of a namespace.
func (c *Copy) Watch(names ...string) error {
	for _, name := range names {
		if err := checkName(name); err != nil {
			return err
		}
	}
	added, err := c.watch(names)
	if added {
		wait.Signal(c.renew) // the open stream does not watch the new names
	}
	return err
}

// watch adds the names, and reports whether any of them is new.
func (c *Copy) watch(names []string) (anyNew bool, err error) {
	for _, name := range names {
		isNew, err := c.watchOne(name)
		anyNew = anyNew || isNew
		if err != nil {
			return anyNew, err
		}
	}
	return anyNew, nil
}

// watchOne adds a document or NAMESPACE/, and reports whether it is new.
func (c *Copy) watchOne(name string) (isNew bool, err error) {
	defer c.lockDocument(name)()
	if c.watches(name) {
		return false, nil
	}

	c.mu.Lock()
	n := len(c.docs)
	c.mu.Unlock()
	ns, id, _ := strings.Cut(name, "/")
	if id != "" && n >= MaxDocuments {
		return false, message.Errorf(message.InvalidArgument,
			"a copy holds at most %d documents, so %s cannot be added; open another copy for it", MaxDocuments, message.Quote(name))
	}

	if id == "" { // a whole namespace; the next listing adds its documents
		if err := c.keeper.Follow(ns); err != nil {
			return false, err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.spaces[ns] = true
		return true, nil
	}

	// The first step of a new document is a checkpoint (the kind Kept). It applies to an empty state, and stores one in Whole.
	x, err := c.keeper.Do(name, offline.New(id), &offline.Step{Kind: offline.Kept, Whole: offline.New(id)}, notLasting)
	if err != nil {
		return false, err
	}
	const own = true // the program has made the change, so it gets no event
	c.put(name, x, own)
	return true, nil
}

// checkName checks that name is a valid document name or NAMESPACE/.
func checkName(name string) error {
	if ns, whole := strings.CutSuffix(name, "/"); whole && message.IsName(ns) {
		return nil
	}
	_, _, err := document.SplitName(name)
	return err
}

// Forget removes documents from the copy. It fails if one has unsaved edits, which Discard drops.
func (c *Copy) Forget(names ...string) error {
	defer wait.Signal(c.renew)
	for _, name := range names {
		if err := c.forget(name); err != nil {
			return err
		}
	}
	return nil
}

func (c *Copy) forget(name string) error {
	defer c.lockDocument(name)()
	if !c.watches(name) {
		return nil
	}
	if x := c.find(name); x != nil && x.Unsent() > 0 {
		return message.Errorf(message.Conflict,
			"%s has %d unsaved changes; call Sync to save them, or Discard to drop them", message.Quote(name), x.Unsent())
	}
	if err := c.keeper.Forget(name); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if x := c.docs[name]; x != nil && !x.Settled() {
		c.unsettled--
	}
	delete(c.docs, name)
	// stream.pending may keep the name. That does not block Sync, because Forget asks for a new stream.
	delete(c.stream.names, name)
	delete(c.spaces, strings.TrimSuffix(name, "/"))
	return nil
}

// watches reports whether the copy has a document, or watches a namespace.
func (c *Copy) watches(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.docs[name] != nil {
		return true
	}
	ns, isNamespace := strings.CutSuffix(name, "/")
	return isNamespace && c.spaces[ns]
}

// Names lists the documents in the copy.
func (c *Copy) Names() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]string, 0, len(c.docs))
	all = slices.AppendSeq(all, maps.Keys(c.docs))
	slices.Sort(all)
	return all
}

// Document returns a document with all local edits applied. Missing means that it does not exist, or that it has not been received
// yet; Sync waits for it.
func (c *Copy) Document(name string) (*client.Document, error) {
	x, err := c.load(name)
	switch {
	case err != nil:
		return nil, err
	case x == nil:
		return nil, message.Errorf(message.Missing, "document %s is not in this copy; call Watch first", message.Quote(name))
	case !x.There() && !x.Asked:
		return nil, message.Errorf(message.Missing, "document %s has not been received yet; call Sync to wait for it", message.Quote(name))
	case !x.There():
		return nil, message.Errorf(message.Missing, "document %s does not exist; call Edit to create it", message.Quote(name))
	}
	return x.Shown(), nil
}

// Edit changes a document. f receives it as Document returns it, or empty if it does not exist, and returns the new content. f must
// not modify its argument or call methods of the copy. Entries without an ID or a signature get one, and an entry whose body has
// changed gets a new signature. When Edit returns, the change is visible and stored locally. It is sent in the background.
func (c *Copy) Edit(name string, f func(d *client.Document) *client.Document) error {
	return c.change(name, offline.Edited, f)
}

// Put replaces a document with d. If others have deleted the document, Put creates it again.
func (c *Copy) Put(name string, d *client.Document) error {
	return c.change(name, offline.Put, func(*client.Document) *client.Document { return d })
}

// Drop deletes a document. If others have changed it since this copy last received it, it stays, and an Event reports that.
func (c *Copy) Drop(name string) error {
	lasting := !c.o.Lazy
	return c.do(name, lasting, func(x *offline.Copy) (*offline.Step, error) {
		if !x.There() {
			return nil, message.Errorf(message.Missing, "document %s does not exist", message.Quote(name))
		}
		return &offline.Step{Kind: offline.Dropped}, nil
	})
}

// change implements Edit and Put, which kind tells apart.
func (c *Copy) change(name string, kind offline.Kind, f func(d *client.Document) *client.Document) error {
	if _, _, err := document.SplitName(name); err != nil {
		return err
	}
	if err := c.Watch(name); err != nil {
		return err
	}

	// c.do calls the function with the document's state, and applies and stores the step that it returns, if any.
	lasting := !c.o.Lazy
	return c.do(name, lasting, func(x *offline.Copy) (*offline.Step, error) {
		shown := x.Shown()
		d := f(shown)
		unchanged := d == shown && kind == offline.Edited
		if d == nil || unchanged {
			return nil, nil
		}
		return changeStep(name, kind, x, shown, d)
	})
}

// changeStep validates d as the new content of the document x, and returns the step that makes the change, or nil if an edit
// changes nothing. shown is the current content.
func changeStep(name string, kind offline.Kind, x *offline.Copy, shown, d *client.Document) (*offline.Step, error) {
	next := d.Copy()
	if next.ID == "" {
		next.ID = shown.ID
	}
	if next.ID != shown.ID {
		return nil, message.Errorf(message.InvalidArgument,
			"cannot change the id of document %s to %s", message.Quote(name), message.Quote(next.ID))
	}
	changesType := next.Keyed != shown.Keyed // a document is either keyed or ordered
	if changesType && x.There() && !x.Gone { // a Gone document is still shown, but a put creates it anew, with either type
		return nil, message.Errorf(message.InvalidArgument, "cannot change the type of the existing document %s", message.Quote(name))
	}
	next = document.Sign(next, shown, client.NewDocumentID) // adds the missing IDs and signatures
	if err := next.Check(); err != nil {
		return nil, err
	}

	// A put stores the whole document, and an edit only the differences.
	s := &offline.Step{Kind: kind, When: now()}
	if changesType { // a list of changes cannot express that
		s.Kind = offline.Put
	}
	if s.Kind == offline.Put {
		s.Document = next
		return s, nil
	}
	s.Changes = offline.Changes(shown, next)
	if len(s.Changes) == 0 {
		return nil, nil
	}
	return s, nil
}

// Discard drops the unsaved edits of a document.
func (c *Copy) Discard(name string) error {
	lasting := !c.o.Lazy
	return c.do(name, lasting, always(&offline.Step{Kind: offline.Discarded}))
}

// Pending is a document with edits that, as far as the copy knows, no majority has saved yet.
type Pending struct {
	Name    string
	Changes int
	Gone    bool  // others have deleted the document: Put creates it again, and Discard drops the edits
	Err     error // why the cluster has refused the edits; Sync retries them
}

// Pending lists the documents with edits that no majority has saved, sorted by name.
func (c *Copy) Pending() (all []Pending) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, x := range c.docs {
		if n := x.Unsent(); n > 0 {
			p := Pending{Name: name, Changes: n, Gone: x.Gone}
			if x.Refused != nil {
				p.Err = x.Refused
			}
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b Pending) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Sync waits until a majority has saved all edits, and every document of the copy is at least as new as it was in the cluster when
// Sync was called. It retries edits that were refused. If ctx ends first, the error reports what is missing; the edits are still
// kept and sent.
func (c *Copy) Sync(ctx context.Context) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}

	// Have the edits that the cluster has refused sent again.
	for _, p := range c.Pending() {
		if p.Err == nil {
			continue
		}
		if err := c.do(p.Name, notLasting, always(&offline.Step{Kind: offline.Again})); err != nil {
			return err
		}
	}

	// Only a stream that starts after this point proves that the documents are as new as they are now.
	c.mu.Lock()
	next := c.stream.number + 1
	c.mu.Unlock()
	wait.Signal(c.renew)
	for {
		c.mu.Lock()
		changed := c.stateChanged
		offlineErr := c.stream.offlineErr
		unsettled := c.unsettled
		done := unsettled == 0 && c.stream.caughtUp >= next
		c.mu.Unlock()
		if done {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return syncError(unsettled, offlineErr, ctx.Err())
		case <-c.ctx.Done():
			return cmp.Or[error](scope.Refuse(c.ctx), message.Errorf(message.Canceled, "the copy was closed"))
		}
	}

	// A document also counts as settled if its edits need the user's decision. Report the first of those.
	for _, p := range c.Pending() {
		if p.Gone {
			return message.Errorf(message.Missing,
				"document %s was deleted by another client, and this copy has %d unsaved changes to it; "+
					"call Put to create it again, or Discard to drop the changes", message.Quote(p.Name), p.Changes)
		}
		if p.Err != nil {
			return &message.Error{
				Code: message.CodeOf(p.Err),
				Text: fmt.Sprintf("%d changes to %s were rejected", p.Changes, message.Quote(p.Name)),
				Err:  p.Err,
			}
		}
	}
	return nil
}

// syncError returns the error of a Sync whose context has ended.
func syncError(unsettled int, offlineErr, ctxErr error) error {
	code := message.Timeout
	if errors.Is(ctxErr, context.Canceled) {
		code = message.Canceled
	}
	if offlineErr != nil {
		text := fmt.Sprintf("the cluster is unreachable, so %d documents are not up to date; "+
			"edits are stored locally and will be sent after reconnecting", unsettled)
		return &message.Error{Code: code, Text: text, Err: offlineErr}
	}
	return message.Errorf(code, "%d documents are not up to date yet; edits are stored locally and will still be sent", unsettled)
}

func now() int64 { return time.Now().UnixMilli() }
