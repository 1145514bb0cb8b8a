package drill

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Documents is the document API. client.Heap implements it.
type Documents interface {
	MakeNamespace(ctx context.Context, name string, p message.Pager) (message.Table, error)
	DropNamespace(ctx context.Context, name string) error
	Document(ctx context.Context, name string) (d *client.Document, rev uint64, err error)
	EditDocument(ctx context.Context, name string, e *client.DocumentEdit, ifVersion uint64) (client.Edited, error)
	WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error
}

// DocumentsOf returns the document API of h, or nil if h has none.
func DocumentsOf(h Heap) Documents {
	if c, ok := h.(*client.Heap); ok {
		return c
	}
	return nil
}

// DocumentResult is the result of the document workload.
type DocumentResult struct {
	Documents int   `json:"documents"`
	Edits     int   `json:"edits"`    // acknowledged edits
	Repeated  int   `json:"repeated"` // those that an earlier, unanswered attempt had applied
	Watchers  int   `json:"watchers"`
	Events    int   `json:"events"`    // events that the watchers received
	LongestMS int64 `json:"latest_ms"` // the longest time from the start of an edit until a watcher saw it
	failed    bool
}

func (p *DocumentResult) String() string {
	text := fmt.Sprintf("%s of %s, %d of them acknowledged after a retry", count(p.Edits, "edit"), count(p.Documents, "document"), p.Repeated)
	if !p.failed {
		text += fmt.Sprintf("; %s received every edit within %v", count(p.Watchers, "watcher"), time.Duration(p.LongestMS)*time.Millisecond)
	}
	return text
}

const (
	editors          = 2
	documents        = 8
	maxEditorEntries = 12 // entries that one editor keeps in a document
)

// docWorkload edits documents during the faults. One watcher per node records the change feed.
type docWorkload struct {
	cfg          Config
	client       Documents
	name         string // the namespace
	names        []string
	editors      []*editor
	watchers     []*docWatcher
	stopWatchers context.CancelFunc // cancels the watchers' context
	watching     sync.WaitGroup
	result       DocumentResult
	found        []history.Finding
}

// editor appends entries to documents and removes its oldest. It retries each edit with the same ID until it succeeds (DRILL61).
type editor struct {
	client       Documents
	rng          *rand.Rand
	number       int
	acked        []sentEdit
	present      map[string][]string // its entries, by document
	removed      map[string]bool     // entries that it has removed
	deduplicated int
	err          error // why its last edit was not acknowledged
}

type sentEdit struct {
	name, id string
	begun    time.Time
}

// docWatcher records the change feed of one node.
type docWatcher struct {
	client Documents
	node   message.NodeID

	mu     sync.Mutex // guards the fields below
	docs   map[string]*watchedDoc
	events int
	found  []history.Finding
	err    error
}

// watchedDoc is what a watcher has received about one document.
type watchedDoc struct {
	rev        uint64
	hash       string
	edits      map[string]time.Time
	incomplete bool // there may have been more edits between two events than a document remembers
}

// newDocWorkload creates the documents. It runs before the clients start.
func (r *run) newDocWorkload(ctx context.Context) error {
	d := &docWorkload{cfg: r.cfg, name: "drill-" + client.NewDocumentID()}
	heaps := max(editors, len(r.cfg.IDs))
	for i := range heaps {
		heap, done, err := r.cluster.Dial(ctx, r.cfg.IDs[i%len(r.cfg.IDs)])
		if err != nil {
			return err
		}
		r.closers = append(r.closers, done)
		do := r.cluster.Documents(heap)
		if i == 0 {
			d.client = do
			if _, err := do.MakeNamespace(ctx, d.name, message.Pager{}); err != nil {
				return err
			}
			r.docs = d
		}
		if i < editors {
			d.editors = append(d.editors, &editor{client: do, rng: rand.New(rand.NewPCG(r.cfg.Seed, 0xd0c0+uint64(i))), present: map[string][]string{}, removed: map[string]bool{}, number: i << 32})
		}
		if i < len(r.cfg.IDs) {
			d.watchers = append(d.watchers, &docWatcher{client: do, node: r.cfg.IDs[i], docs: map[string]*watchedDoc{}})
		}
	}
	for i := range documents {
		name := fmt.Sprintf("%s/%d", d.name, i)
		if _, err := d.client.EditDocument(ctx, name, &client.DocumentEdit{}, client.AnyVersion); err != nil {
			return err
		}
		d.names = append(d.names, name)
	}
	d.result.Documents, d.result.Watchers = documents, len(d.watchers)
	return nil
}

// watch starts the watchers.
func (d *docWorkload) watch(ctx context.Context) {
	ctx, d.stopWatchers = context.WithCancel(context.WithoutCancel(ctx)) // an interrupted drill is checked too
	seen := make([]client.Seen, len(d.names))
	for i, name := range d.names {
		seen[i].Name = name
	}
	for _, w := range d.watchers {
		d.watching.Go(func() {
			err := w.client.WatchDocuments(ctx, seen, w.record)
			w.mu.Lock()
			defer w.mu.Unlock()
			if ctx.Err() == nil {
				w.err = err
			}
		})
	}
}

// record handles one event of the change feed.
func (w *docWatcher) record(e client.DocumentEvent) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e.Kind == client.DocumentState {
		return nil
	}
	h := w.docs[e.Name]
	if h == nil {
		h = &watchedDoc{edits: map[string]time.Time{}}
		w.docs[e.Name] = h
	}
	w.events++
	switch {
	case e.Kind == client.DocumentGone:
		w.report(history.Lost, "node %s reported document %s as deleted after revision %d, but no client deleted it", w.node, e.Name, h.rev)
	case e.Kind != client.DocumentCurrent && e.Rev <= h.rev:
		w.report(history.Stale, "node %s reported revision %d of document %s after revision %d", w.node, e.Rev, e.Name, h.rev)
	}
	if h.rev != 0 && len(e.Edits) >= document.HistoryLen {
		h.incomplete = true
	}
	now := time.Now()
	for _, id := range e.Edits {
		if _, known := h.edits[id]; !known {
			h.edits[id] = now
		}
	}
	h.rev, h.hash = e.Rev, e.Hash
	return nil
}

func (w *docWatcher) report(check, format string, args ...any) {
	if len(w.found) < maxWatcherFindings {
		w.found = append(w.found, history.Finding{Check: check, Text: fmt.Sprintf(format, args...)})
	}
}

const maxWatcherFindings = 5 // more findings from one watcher add nothing

// work edits documents until stop is closed. It then retries the last edit for up to Config.RecoveryTimeout.
func (x *editor) work(ctx context.Context, stop <-chan struct{}, d *docWorkload) {
	for x.err == nil && sleepUnlessStopped(ctx, stop, backgroundSlowdown*time.Second/time.Duration(d.cfg.Rate)) {
		name := d.names[x.rng.IntN(len(d.names))]
		e, removes := x.next(name)
		x.sendUntilAcked(ctx, stop, d.cfg, name, e)
		if x.err == nil && removes {
			x.removed[x.present[name][0]] = true
			x.present[name] = x.present[name][1:]
		}
	}
}

// next returns an edit that appends an entry, and removes the editor's oldest entry if it has too many.
func (x *editor) next(name string) (e *client.DocumentEdit, removes bool) {
	x.number++
	id := fmt.Sprintf("%x", x.number)
	e = &client.DocumentEdit{ID: client.NewDocumentID(), Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Index: document.End, Entry: client.DocumentEntry{ID: id, Sig: id}}}}
	if mine := x.present[name]; len(mine) >= maxEditorEntries {
		e.Changes = append(e.Changes, client.DocumentChange{Kind: client.DocumentRemove, Entry: client.DocumentEntry{ID: mine[0]}, Was: mine[0]})
		removes = true
	}
	x.present[name] = append(x.present[name], id)
	return e, removes
}

// sendUntilAcked retries an edit until it succeeds. It gives up and sets x.err Config.RecoveryTimeout after stop is closed.
func (x *editor) sendUntilAcked(ctx context.Context, stop <-chan struct{}, cfg Config, name string, e *client.DocumentEdit) {
	begun, until := time.Now(), time.Time{}
	for {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), cfg.Timeout)
		done, err := x.client.EditDocument(call, name, e, client.AnyVersion)
		cancel()
		if err == nil {
			if x.acked = append(x.acked, sentEdit{name, e.ID, begun}); done.Repeated {
				x.deduplicated++
			}
			return
		}
		if !sleepUnlessStopped(ctx, stop, pollInterval) {
			if until.IsZero() {
				until = time.Now().Add(cfg.RecoveryTimeout)
			}
			if x.err = err; time.Now().After(until) {
				return
			}
			x.err = nil
			time.Sleep(pollInterval)
		}
	}
}

// check compares the acknowledged edits with the documents and with what the watchers received. The editors have stopped.
func (d *docWorkload) check(ctx context.Context) []history.Finding {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.cfg.RecoveryTimeout)
	defer cancel()
	for _, x := range d.editors {
		d.result.Edits += len(x.acked)
		d.result.Repeated += x.deduplicated
		if x.err != nil {
			d.report(history.Stuck, "a document edit got no reply within %v after healing: %v", d.cfg.RecoveryTimeout, x.err)
		}
	}
	for _, name := range d.names {
		is, _, err := d.client.Document(ctx, name)
		if err != nil {
			d.report(history.Stuck, "cannot read document %s after healing: %v", name, err)
			continue
		}
		d.compare(name, is)
		hash := client.DocumentHash(is)
		for _, w := range d.watchers {
			for !w.hasSeen(name, hash) {
				if !wait.Sleep(ctx, pollInterval) {
					d.report(history.Lost, "node %s did not report the final state of document %s within %v", w.node, name, d.cfg.RecoveryTimeout)
					break
				}
			}
		}
	}
	d.stopWatchers()
	d.watching.Wait()
	for _, w := range d.watchers {
		if w.err != nil {
			d.report(history.Stuck, "the change feed of node %s stopped: %v", w.node, w.err)
		}
		d.result.Events += w.events
		d.found = append(d.found, w.found...)
		d.checkFeed(w)
	}
	d.result.failed = len(d.found) > 0
	return history.AtMost(d.found)
}

func (w *docWatcher) hasSeen(name, hash string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.docs[name]
	return h != nil && h.hash == hash
}

// compare reports entries that are missing, and removed entries that have reappeared (DRILL61).
func (d *docWorkload) compare(name string, is *client.Document) {
	for _, x := range d.editors {
		if x.err != nil {
			continue // the outcome of its last edit is unknown
		}
		for _, id := range x.present[name] {
			if is.Index(id) < 0 {
				d.report(history.Lost, "the edit that added entry %s to document %s was acknowledged, but the entry is missing", id, name)
			}
		}
		for _, e := range is.Entries {
			if x.removed[e.ID] {
				d.report(history.Twice, "entry %s was removed from document %s, but reappeared", e.ID, name)
			}
		}
	}
}

// checkFeed reports acknowledged edits that a watcher did not receive (DRILL62).
func (d *docWorkload) checkFeed(w *docWatcher) {
	for _, x := range d.editors {
		for _, e := range x.acked {
			h := w.docs[e.name]
			if h == nil || h.incomplete {
				continue
			}
			if at, notified := h.edits[e.id]; !notified {
				d.report(history.Lost, "edit %s of document %s was acknowledged, but node %s never reported it", e.id, e.name, w.node)
			} else {
				d.result.LongestMS = max(d.result.LongestMS, at.Sub(e.begun).Milliseconds())
			}
		}
	}
}

func (d *docWorkload) report(check, format string, args ...any) {
	d.found = append(d.found, history.Finding{Check: check, Text: fmt.Sprintf(format, args...)})
}

// close removes the documents at the end.
func (d *docWorkload) close(ctx context.Context) []history.Finding {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.cfg.Timeout)
	defer cancel()
	if err := d.client.DropNamespace(ctx, d.name); err != nil {
		return []history.Finding{{Check: history.Stuck, Text: fmt.Sprintf("cannot remove the drill's documents: %v", err)}}
	}
	return nil
}

// abandon cleans up after a run that failed to start.
func (d *docWorkload) abandon(ctx context.Context) {
	if d != nil {
		_ = d.close(ctx) // the caller reports why the run failed to start
	}
}
