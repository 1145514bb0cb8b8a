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
	last     map[string]event  // a removal has the version that it removed
	position string            // at which a watch of keys resumes
	told     map[string]bool   // by the ID of an edit
	behind   map[string]bool   // by document: it may have missed more edits than a document remembers
}

// event is what both kinds of watches report through both kinds of clients.
type event struct {
	kind, name, content, position string
	version                       uint64
	stale                         bool // the node says that it may be, as a replica that is catching up does after a reconnection
	edits                         []string
}

// watch runs a watcher until the workload ends. follow returns when a connection has ended.
func (r *run) watch(name string, follow func(*watcher, *rand.Rand)) {
	if name == httpWatcher && r.cfg.URLs == nil {
		return
	}
	w := &watcher{name: name, contents: map[string]string{}, last: map[string]event{}, told: map[string]bool{}, behind: map[string]bool{}}
	dice := rand.New(rand.NewPCG(r.cfg.Seed, uint64(len(r.watchers))))
	r.watchers = append(r.watchers, w)
	r.servers.Go(func() {
		for ok := true; ok; ok = wait.Sleep(r.serving, retryPause) {
			follow(w, dice)
		}
	})
}

func (r *run) receive(w *watcher, e event) {
	intact := !r.rolledBack(0)
	r.mu.Lock()
	r.counts.Events++
	wrong := w.apply(e)
	if e.gone() && intact && w.last[e.name].version != 0 && slices.ContainsFunc(r.cells, func(c *cell) bool { return c.permanent && c.name == path.Base(e.name) }) {
		wrong = "although nothing removes it"
	}
	r.mu.Unlock()
	if wrong != "" && !e.stale {
		r.find(history.Stale, "the %s received the event %q for version %d of %s %s", w.name, e.kind, e.version, e.name, wrong)
	}
}

func (e event) gone() bool {
	return e.kind == client.WatchRemove || e.kind == client.WatchExpire || e.kind == client.DocumentGone
}

// apply updates the copy, and says how the event contradicts the last one, if it does.
func (w *watcher) apply(e event) (wrong string) {
	w.position = cmp.Or(e.position, w.position)
	if len(e.edits) == document.HistoryLen && !w.told[e.edits[0]] {
		w.behind[e.name] = true
	}
	for _, id := range e.edits {
		w.told[id] = true
	}
	last := w.last[e.name]
	switch e.kind {
	case client.WatchReset:
		clear(w.contents)
	case client.WatchRemove, client.WatchExpire, client.DocumentGone:
		delete(w.contents, e.name)
		w.last[e.name] = event{kind: e.kind, version: last.version, stale: e.stale}
	case client.WatchPut, client.DocumentWhole, client.DocumentChanged, client.DocumentCurrent:
		w.contents[e.name], w.last[e.name] = e.content, e
		if e.version < last.version || e.version == last.version && e.content != last.content && !last.stale {
			return fmt.Sprintf("after %q for version %d", last.kind, last.version)
		}
	}
	return ""
}

func watchKeys(r *run) {
	r.cells[2].permanent, r.cells[5].permanent, r.cells[8].permanent = true, true, true
	r.watch("Go watcher", func(w *watcher, _ *rand.Rand) {
		for e, err := range r.heaps[0].WatchTable(r.serving, r.object, client.WatchOptions{Resume: w.position}) {
			if err == nil {
				r.receive(w, event{e.Kind, e.Row.Key, string(e.Row.Value), e.Position, e.Row.Version, false, nil})
			} else if r.serving.Err() == nil {
				r.find(history.Defect, "the watch ended: %v", err)
			}
		}
	})
	r.watch(httpWatcher, func(w *watcher, dice *rand.Rand) {
		r.stream(w, to("GET /v1/tables/%s?watch=true", r.object).provided("Last-Event-ID", w.position), dice)
	})
}

func watchDocuments(r *run) {
	seen := func(w *watcher) (all []client.Seen) {
		for _, c := range r.cells {
			s := client.Seen{Name: r.path(c)}
			if hash, ok := w.contents[s.Name]; ok { // the version of a document that is gone would claim a copy
				s.Hash, s.Rev = hash, w.last[s.Name].version
			}
			all = append(all, s)
		}
		return all
	}
	r.watch("Go watcher", func(w *watcher, _ *rand.Rand) {
		copies := map[string]*client.Document{}
		err := r.heaps[0].WatchDocuments(r.serving, seen(w), func(e client.DocumentEvent) error {
			if e.Kind == client.DocumentWhole {
				copies[e.Name] = e.Document
			} else if d := copies[e.Name]; d != nil && e.Kind == client.DocumentChanged {
				if copies[e.Name] = client.ReplayDocument(d, e.Changes); client.DocumentHash(copies[e.Name]) != e.Hash {
					r.find(history.Lost, "the changes from version %d of %s do not give version %d", e.From, e.Name, e.Rev)
				}
			}
			r.receive(w, event{kind: e.Kind, name: e.Name, content: e.Hash, version: e.Rev, edits: e.Edits})
			return nil
		})
		if r.serving.Err() == nil {
			r.find(history.Defect, "the watch ended: %v", err)
		}
	})
	r.watch(httpWatcher, func(w *watcher, dice *rand.Rand) {
		r.stream(w, to("POST /v1/watch").with(`{"documents":%s}`, list(seen(w), func(s client.Seen) string {
			return fmt.Sprintf(`[%q,%q,"%d"]`, s.Name, s.Hash, s.Rev)
		})), dice)
	})
}

// stream passes server-sent events to a watcher. It leaves after a while, so that the watcher resumes at another node, but not
// after the load has ended, because a new watch would repair a copy that is stuck.
func (r *run) stream(w *watcher, q httpRequest, dice *rand.Rand) {
	ctx, cancel := context.WithCancel(r.serving)
	defer cancel()
	silence := time.AfterFunc(r.cfg.Timeout, cancel)
	defer silence.Stop()
	defer time.AfterFunc(time.Duration(dice.Int64N(int64(longestStay))), func() {
		if r.loading.Err() == nil {
			cancel()
		}
	}).Stop()
	a, err := r.open(ctx, q, caller{}, dice)
	if err != nil {
		return
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK && a.StatusCode != http.StatusMisdirectedRequest && a.StatusCode < http.StatusInternalServerError {
		r.find(history.Defect, "%s was refused with status %d", q.route, a.StatusCode)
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
		var x struct {
			Key, Name, Hash string
			Value           json.RawMessage
			Version, Rev    number
			Fresh           *bool
			Edits           []string
		}
		if json.Unmarshal([]byte(fields["data"]), &x) == nil { // a key has one field of each pair, and a document the other
			r.receive(w, event{fields["event"], x.Key + x.Name, string(x.Value) + x.Hash, fields["id"], uint64(x.Version + x.Rev), x.Fresh != nil && !*x.Fresh, x.Edits})
		}
		if fields["event"] == client.WatchReady {
			r.tally("watches", 1)
		}
		clear(fields)
	}
}

// awaitWatchers waits until every watcher has the final state.
func (r *run) awaitWatchers(ctx context.Context) {
	for _, w := range r.watchers {
		if err := r.insist(ctx, func(ctx context.Context) error {
			want, err := r.contents(ctx)
			skewed := r.skewed(0) || r.cfg.Skew > time.Second
			r.mu.Lock()
			defer r.mu.Unlock()
			if skewed { // its deadline may be far away
				delete(w.contents, unreadKey)
			}
			if err == nil && !maps.Equal(w.contents, want) {
				err = fmt.Errorf("it has %v instead of %v", w.contents, want)
			}
			return err
		}); err != nil {
			r.find(history.Lost, "the %s did not reach the final state: %v", w.name, err)
		} else if missed := r.missedEdits(w); missed != nil && !r.rolledBack(0) {
			r.find(history.Lost, "the %s was never told of the acknowledged %s", w.name, strings.Join(missed, ", "))
		}
	}
}

func (r *run) missedEdits(w *watcher) (missed []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.cells {
		if i := slices.IndexFunc(c.edits, func(id string) bool { return !w.told[id] }); i >= 0 && !w.behind[r.path(c)] {
			missed = append(missed, c.edits[i]+" of "+c.name)
		}
	}
	return missed
}

// contents reads what a watcher's copy should be.
func (r *run) contents(ctx context.Context) (map[string]string, error) {
	all, h := map[string]string{}, r.heaps[1]
	for _, c := range r.cells {
		var err error
		if c.kind == keyCell {
			var row client.TableRow
			if row, err = h.TableGet(ctx, r.object, c.name); err == nil {
				all[c.name] = string(row.Value)
			}
		} else {
			var d *client.Document
			if d, _, err = h.Document(ctx, r.path(c)); err == nil {
				all[r.path(c)] = client.DocumentHash(d)
			}
		}
		if err != nil && message.CodeOf(err) != message.Missing {
			return nil, err
		}
	}
	return all, nil
}
