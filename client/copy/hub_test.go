package copy

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// hub is a cluster in memory, which merges edits as a company does.
type hub struct {
	mu        sync.Mutex // guards what follows
	cluster   string
	docs      map[string]held
	version   uint64
	changed   chan struct{} // closed by the next change
	down      bool
	rng       *rand.Rand           // if set, it drops replies and streams at random
	edits     int                  // the number of edits received
	events    int                  // the number of events that streams began with
	rollbacks int                  // how often it has lost acknowledged edits
	lost      map[string][2]uint64 // the versions between which the last rollback lost edits
}

type held struct {
	version uint64
	stored  []byte // nil: it is gone
}

var errCut = errors.New("the line is cut")

func newHub() *hub {
	return &hub{cluster: "c1", docs: map[string]held{}, version: 10, changed: make(chan struct{})}
}

func (h *hub) move() {
	close(h.changed)
	h.changed = make(chan struct{})
}

func (h *hub) set(down bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.down = down
	h.move()
}

// fails decides at random whether to inject a failure. h.mu is held.
func (h *hub) fails() bool { return h.down || h.rng != nil && h.rng.IntN(5) == 0 }

func (h *hub) Directory(ctx context.Context) (*message.Directory, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.fails() {
		return nil, errCut
	}
	d := &message.Directory{}
	d.Settings.Cluster = h.cluster
	return d, nil
}

func (h *hub) Documents(ctx context.Context, ns, from string, most int) (rows []client.DocumentRow, next string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(h.docs)) {
		if id, ok := strings.CutPrefix(name, ns+"/"); ok && id >= from && h.docs[name].stored != nil {
			if len(rows) == most {
				return rows, id, nil
			}
			rows = append(rows, client.DocumentRow{ID: id, Rev: h.docs[name].version})
		}
	}
	return rows, "", nil
}

func (h *hub) EditDocument(ctx context.Context, name string, e *client.DocumentEdit, when uint64) (client.Edited, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.edits++
	if h.fails() {
		return client.Edited{}, errCut
	}
	edit := *e
	edit.Of = name[strings.Index(name, "/")+1:]
	if edit.Of == "readonly" {
		return client.Edited{}, message.Errorf(message.Forbidden, "it can only be read")
	}
	old := h.docs[name]
	next, report, err := document.Merge(old.stored, old.version, document.AppendEdit(nil, &edit))
	if err != nil {
		return client.Edited{}, err
	}
	r, err := document.ParseReport(report, &edit)
	if err != nil {
		return client.Edited{}, err
	}
	if next != nil {
		h.version++
		h.docs[name] = held{h.version, next}
		h.move()
	}
	if h.fails() { // the answer is lost
		return client.Edited{}, errCut
	}
	return client.Edited{Rev: h.docs[name].version, Hash: r.Hash, Met: r.Met, Dropped: r.Dropped, Repeated: r.Repeated}, nil
}

func (h *hub) PutDocument(ctx context.Context, name string, d *client.Document, when uint64) (client.Edited, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.docs[name]
	if when == client.NoVersion && old.stored != nil {
		return client.Edited{}, message.Errorf(message.Conflict, "it is there")
	}
	next, err := document.Put(old.stored, d)
	if err != nil {
		return client.Edited{}, err
	}
	h.version++
	h.docs[name] = held{h.version, next}
	h.move()
	return client.Edited{Rev: h.version, Hash: document.Hash(d)}, nil
}

func (h *hub) DropDocument(ctx context.Context, name string, when uint64) error {
	h.mu.Lock()
	is := h.docs[name]
	h.mu.Unlock()
	switch {
	case is.stored == nil:
		return message.Errorf(message.Missing, "it is not there")
	case is.version != when:
		return message.Errorf(message.Conflict, "it is at version %d", is.version)
	}
	h.drop(name)
	return nil
}

func (h *hub) drop(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.version++
	h.docs[name] = held{version: h.version}
	h.move()
}

func (h *hub) read(t *testing.T, name string) *client.Document {
	h.mu.Lock()
	defer h.mu.Unlock()
	s, err := document.ParseStored(h.docs[name].stored)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return &s.Document
}

func (h *hub) WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error {
	told, falls := map[string]uint64{}, 0
	for first := true; ; first = false {
		h.mu.Lock()
		changed := h.changed
		if h.fails() {
			h.mu.Unlock()
			return errCut
		}
		var events []client.DocumentEvent
		fell := !first && falls != h.rollbacks
		falls = h.rollbacks
		for _, s := range seen {
			x := h.docs[s.Name]
			// Like a node, the hub also tells a new stream if the version that it starts from is lost.
			if lost := h.lost[s.Name]; fell || first && lost[0] < s.Rev && s.Rev < lost[1] {
				events = append(events, client.DocumentEvent{Name: s.Name, Kind: "fell_back", From: h.lost[s.Name][0], Rev: h.lost[s.Name][1]})
			}
			if !first && told[s.Name] == x.version {
				continue
			}
			told[s.Name] = x.version
			e := client.DocumentEvent{Name: s.Name, Kind: "document", Rev: x.version, Fresh: true}
			switch {
			case x.stored == nil:
				e.Kind, e.Rev = "gone", max(x.version, 1)
			case first && s.Rev == x.version:
				e.Kind = "current"
			default:
				d, err := document.ParseStored(x.stored)
				if err != nil {
					h.mu.Unlock()
					return err
				}
				e.Document, e.Edits = &d.Document, d.Edits()
				e.Hash = document.Hash(e.Document)
			}
			events = append(events, e)
		}
		if first {
			h.events += len(events)
		}
		h.mu.Unlock()
		for _, e := range events {
			if err := f(e); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// line is a connection to a hub that can be cut.
type line struct {
	*hub
	mu   sync.Mutex // guards what follows
	down bool
	cut  func()
}

func (l *line) set(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down = down; l.cut != nil {
		l.cut()
	}
}

func (l *line) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return errCut
	}
	return nil
}

func (l *line) Directory(ctx context.Context) (*message.Directory, error) {
	if err := l.err(); err != nil {
		return nil, err
	}
	return l.hub.Directory(ctx)
}

func (l *line) WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error {
	if err := l.err(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.mu.Lock()
	l.cut = cancel
	l.mu.Unlock()
	return l.hub.WatchDocuments(ctx, seen, f)
}

func (l *line) EditDocument(ctx context.Context, name string, e *client.DocumentEdit, when uint64) (client.Edited, error) {
	if err := l.err(); err != nil {
		return client.Edited{}, err
	}
	return l.hub.EditDocument(ctx, name, e, when)
}
