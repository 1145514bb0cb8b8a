package workload

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A workload's watchers follow its keys or documents, one through the Go client and one over HTTP. Each builds a copy from the
// events alone. Two checks use that copy (WORKLOAD5): receive checks each event against the previous one, and at the end
// awaitWatchers compares the copy with the cluster, and checks that no acknowledged edit was missed.

const (
	// longestSilence is how long an event stream may send nothing, not even the comment that is due every 10 s.
	longestSilence = 12 * time.Second
	// longestStay is how long an HTTP watcher stays with one node during the load.
	longestStay = 5 * time.Second

	httpWatcher = "HTTP watcher"
)

// watcher keeps a copy of a workload's cells from the events of a watch (WORKLOAD5). Set.mu guards it.
type watcher struct {
	name     string
	contents map[string]string // by key or document: its value or its hash
	last     map[string]event  // by key or document: its last event; that of a removal has the version that it removed
	position string            // where a watch of keys resumes
	told     map[string]bool   // the IDs of the edits that it was told of
	behind   map[string]bool   // by document: it may have missed more edits than a document remembers
}

// event is an event of a watch of keys or of documents, in a form that is the same for the Go client and HTTP.
type event struct {
	kind     string
	name     string // of the key or document
	content  string // a key's value, or a document's hash
	position string // at which a watch of keys can resume
	version  uint64
	stale    bool     // it may be stale, because it comes from a replica that is catching up after a reconnection
	edits    []string // for a document: the IDs of the edits that the event reports
}

// watch runs a watcher until the workload ends. follow connects and passes events to receive, and returns when the connection has
// ended. It is then called again.
func (r *run) watch(name string, follow func(*watcher, *rand.Rand)) {
	if name == httpWatcher && r.cfg.URLs == nil {
		return
	}
	w := &watcher{
		name:     name,
		contents: map[string]string{},
		last:     map[string]event{},
		told:     map[string]bool{},
		behind:   map[string]bool{},
	}
	rng := rand.New(rand.NewPCG(r.cfg.Seed, uint64(len(r.watchers))))
	r.watchers = append(r.watchers, w)
	r.servers.Go(func() {
		for ok := true; ok; ok = wait.Sleep(r.serving, retryPause) {
			follow(w, rng)
		}
	})
}

// receive applies an event to a watcher's copy, and reports an event that cannot be correct.
func (r *run) receive(w *watcher, e event) {
	intact := !r.rolledBack(0) // a rollback may remove even a permanent cell

	r.mu.Lock()
	r.counts.Events++
	wrong := w.apply(e)
	isPermanent := func(c *cell) bool { return c.permanent && c.name == path.Base(e.name) } // a document's name has its namespace
	// After a removal, w.last has the version that was removed. It is 0 if the watcher has never seen the key or document exist.
	removesExisting := e.gone() && w.last[e.name].version != 0
	if removesExisting && intact && slices.ContainsFunc(r.cells, isPermanent) {
		wrong = "although nothing removes it"
	}
	r.mu.Unlock()

	if wrong != "" && !e.stale { // an event that is marked as stale may be out of date
		r.addFinding(history.Stale, "the %s received the event %q for version %d of %s %s",
			w.name, e.kind, e.version, e.name, wrong)
	}
}

func (e event) gone() bool {
	return e.kind == client.WatchRemove || e.kind == client.WatchExpire || e.kind == client.DocumentGone
}

// apply updates the copy, and says how the event contradicts the last one, if it does.
func (w *watcher) apply(e event) (wrong string) {
	w.position = cmp.Or(e.position, w.position)
	// An event lists at most the edits that the document remembers. If the list is full and even its first edit is new, the
	// watcher may have missed others.
	if len(e.edits) == document.HistoryLen && !w.told[e.edits[0]] {
		w.behind[e.name] = true
	}
	for _, id := range e.edits {
		w.told[id] = true
	}

	last := w.last[e.name]
	switch e.kind {
	case client.WatchReset: // the watch starts again with the whole state
		clear(w.contents)
	case client.WatchRemove, client.WatchExpire, client.DocumentGone:
		delete(w.contents, e.name)
		w.last[e.name] = event{kind: e.kind, version: last.version, stale: e.stale}
	case client.WatchPut, client.DocumentWhole, client.DocumentChanged, client.DocumentCurrent:
		w.contents[e.name] = e.content
		w.last[e.name] = e
		wentBack := e.version < last.version
		contentDiffers := e.version == last.version && e.content != last.content && !last.stale
		if wentBack || contentDiffers {
			return fmt.Sprintf("after %q for version %d", last.kind, last.version)
		}
	}
	return ""
}

// watchKeys starts a watcher of the workload's table through each kind of client.
func watchKeys(r *run) {
	// No request removes these three keys, so an event that reports their removal is wrong.
	for _, i := range []int{2, 5, 8} {
		r.cells[i].permanent = true
	}

	r.watch("Go watcher", func(w *watcher, _ *rand.Rand) {
		for e, err := range r.heaps[0].WatchTable(r.serving, r.object, client.WatchOptions{Resume: w.position}) {
			if err == nil {
				r.receive(w, event{
					kind:     e.Kind,
					name:     e.Row.Key,
					content:  string(e.Row.Value),
					position: e.Position,
					version:  e.Row.Version,
				})
			} else if r.serving.Err() == nil {
				r.addFinding(history.Defect, "the watch ended: %v", err)
			}
		}
	})
	r.watch(httpWatcher, func(w *watcher, rng *rand.Rand) {
		r.stream(w, newHTTP("GET /v1/tables/%s?watch=true", r.object).withHeader("Last-Event-ID", w.position), rng)
	})
}

// watchDocuments starts a watcher of the workload's documents through each kind of client.
func watchDocuments(r *run) {
	seen := func(w *watcher) (all []client.Seen) { // tells the cluster what the watcher already has
		for _, c := range r.cells {
			s := client.Seen{Name: r.path(c)}
			if hash, ok := w.contents[s.Name]; ok { // send no version for a removed document, which would claim to have a copy
				s.Hash = hash
				s.Rev = w.last[s.Name].version
			}
			all = append(all, s)
		}
		return all
	}

	r.watch("Go watcher", func(w *watcher, _ *rand.Rand) {
		// Keep each document, and check that replaying an event's changes on it gives the hash that the event announces.
		copies := map[string]*client.Document{}
		err := r.heaps[0].WatchDocuments(r.serving, seen(w), func(e client.DocumentEvent) error {
			if e.Kind == client.DocumentWhole {
				copies[e.Name] = e.Document
			} else if d := copies[e.Name]; d != nil && e.Kind == client.DocumentChanged {
				copies[e.Name] = client.ReplayDocument(d, e.Changes)
				if client.DocumentHash(copies[e.Name]) != e.Hash {
					r.addFinding(history.Lost, "the changes from version %d of %s do not give version %d", e.From, e.Name, e.Rev)
				}
			}
			r.receive(w, event{kind: e.Kind, name: e.Name, content: e.Hash, version: e.Rev, edits: e.Edits})
			return nil
		})
		if r.serving.Err() == nil {
			r.addFinding(history.Defect, "the watch ended: %v", err)
		}
	})

	r.watch(httpWatcher, func(w *watcher, rng *rand.Rand) {
		documents := jsonList(seen(w), func(s client.Seen) string { return fmt.Sprintf(`[%q,%q,"%d"]`, s.Name, s.Hash, s.Rev) })
		r.stream(w, newHTTP("POST /v1/watch").withBody(`{"documents":%s}`, documents), rng)
	})
}

// stream passes server-sent events to a watcher. During the load it disconnects after a while, so that the watcher resumes at
// another node. Once the load has ended it stays connected, because a new watch would repair a copy that is stuck, and so hide
// the bug.
func (r *run) stream(w *watcher, q httpRequest, rng *rand.Rand) {
	ctx, cancel := context.WithCancel(r.serving)
	defer cancel()

	// Two timers end the stream: one if the node stays silent, and one when it is time to move to another node.
	silence := time.AfterFunc(r.cfg.Timeout, cancel)
	defer silence.Stop()
	stay := time.Duration(rng.Int64N(int64(longestStay)))
	leave := time.AfterFunc(stay, func() {
		if r.loading.Err() == nil {
			cancel()
		}
	})
	defer leave.Stop()

	a, err := r.open(ctx, q, caller{}, rng)
	if err != nil {
		return
	}
	defer a.Body.Close()
	// Another cluster's node answers StatusMisdirectedRequest.
	explainedByFault := a.StatusCode == http.StatusMisdirectedRequest || a.StatusCode >= http.StatusInternalServerError
	if a.StatusCode != http.StatusOK && !explainedByFault {
		r.addFinding(history.Defect, "%s was refused with status %d", q.route, a.StatusCode)
	}
	if w.position != "" && a.StatusCode == http.StatusOK {
		r.tally("resumes", 1)
	}

	fields := map[string]string{}
	for lines := bufio.NewScanner(a.Body); lines.Scan(); silence.Reset(longestSilence) {
		if name, value, ok := strings.Cut(lines.Text(), ":"); ok {
			fields[name] = strings.TrimPrefix(value, " ")
			continue
		}

		// An empty line ends an event.
		if e, ok := parseEvent(fields); ok {
			r.receive(w, e)
		}
		if fields["event"] == client.WatchReady {
			r.tally("watches", 1)
		}
		clear(fields)
	}
}

// parseEvent converts the fields of a server-sent event. ok is false if its data is not valid JSON.
func parseEvent(fields map[string]string) (e event, ok bool) {
	var x struct {
		Key, Name, Hash string
		Value           json.RawMessage
		Version, Rev    number
		Fresh           *bool
		Edits           []string
	}
	if json.Unmarshal([]byte(fields["data"]), &x) != nil {
		return event{}, false
	}

	// A key has one field of each pair, and a document the other.
	return event{
		kind:     fields["event"],
		name:     x.Key + x.Name,
		content:  string(x.Value) + x.Hash,
		position: fields["id"],
		version:  uint64(x.Version + x.Rev),
		stale:    x.Fresh != nil && !*x.Fresh,
		edits:    x.Edits,
	}, true
}

// awaitWatchers waits until every watcher has the final state.
func (r *run) awaitWatchers(ctx context.Context) {
	for _, w := range r.watchers {
		err := r.retry(ctx, func(ctx context.Context) error { return r.checkCopy(ctx, w) })
		if err != nil {
			r.addFinding(history.Lost, "the %s did not reach the final state: %v", w.name, err)
		} else if missed := r.missedEdits(w); missed != nil && !r.rolledBack(0) { // a rollback may have undone those edits
			r.addFinding(history.Lost, "the %s was never told of the acknowledged %s", w.name, strings.Join(missed, ", "))
		}
	}
}

// checkCopy returns an error unless a watcher's copy equals the cluster's current state.
func (r *run) checkCopy(ctx context.Context, w *watcher) error {
	want, err := r.contents(ctx)
	skewed := r.skewed(0) || r.cfg.Skew > time.Second

	r.mu.Lock()
	defer r.mu.Unlock()
	// unreadKey belongs to no cell, so it is not in want, and the watcher must have seen it expire. With wrong clocks, that may
	// take very long.
	if skewed {
		delete(w.contents, unreadKey)
	}
	if err == nil && !maps.Equal(w.contents, want) {
		err = fmt.Errorf("it has %v instead of %v", w.contents, want)
	}
	return err
}

// missedEdits returns, for each document, the first acknowledged edit that the watcher was not told of.
func (r *run) missedEdits(w *watcher) (missed []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.cells {
		i := slices.IndexFunc(c.edits, func(id string) bool { return !w.told[id] })
		if i >= 0 && !w.behind[r.path(c)] {
			missed = append(missed, c.edits[i]+" of "+c.name)
		}
	}
	return missed
}

// contents reads what a watcher's copy should be.
func (r *run) contents(ctx context.Context) (map[string]string, error) {
	all := map[string]string{}
	h := r.heaps[1]
	for _, c := range r.cells {
		var err error
		if c.kind == keyCell {
			var row client.TableRow
			row, err = h.TableGet(ctx, r.object, c.name)
			if err == nil {
				all[c.name] = string(row.Value)
			}
		} else {
			var d *client.Document
			d, _, err = h.Document(ctx, r.path(c))
			if err == nil {
				all[r.path(c)] = client.DocumentHash(d)
			}
		}
		if err != nil && message.CodeOf(err) != message.Missing {
			return nil, err
		}
	}
	return all, nil
}
