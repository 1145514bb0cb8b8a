package documents

import (
	"context"
	"strings"

	"dmalloc/internal/client/broker"
	"dmalloc/internal/client/kv"
)

// customWatches is the DocumentPager for namespaces with a custom pager. It tells the broker which documents are watched, and the
// Board when the pager has supplied them. changeFeed.mu guards it.
type customWatches struct {
	feed     *changeFeed
	sessions map[string]*customSession // by namespace
}

// customSession is the session with the broker for the watched documents of one namespace.
type customSession struct {
	*broker.Session
	schema *kv.Schema
	cancel context.CancelFunc
	ended  context.Context // done when the session's goroutine has returned
}

// key returns the stored key of a document, by which the Board knows it.
func (s *customSession) key(id string) string {
	x, err := locate(s.schema, "", id) // the name does not affect the key
	if err != nil {                    // cannot happen: the watch has located the document
		return ""
	}
	return string(x.key)
}

// Watch registers the document with the broker, if its namespace has a custom pager. The document counts as fresh only after
// that pager has answered.
func (w *customWatches) Watch(name string, _ Seen) {
	ns, id, _ := strings.Cut(name, "/")
	s := w.sessions[ns]
	if s == nil {
		schema, err := w.feed.store.FindNamespace(w.feed.store.Directory(), ns)
		if err != nil || !schema.Pager.IsCustom() {
			return
		}
		s = w.start(schema)
	}
	s.Set(id, true)                    // it is watched
	w.feed.board.AwaitPager(s.key(id)) // it is not fresh until the session's callback calls PagerAnswered
}

// Unwatch withdraws the registration, and ends the session after the namespace's last watched document.
func (w *customWatches) Unwatch(name string) {
	ns, id, _ := strings.Cut(name, "/")
	s := w.sessions[ns]
	if s == nil {
		return
	}
	s.Set(id, false)
	if s.Len() == 0 {
		w.stop(s)
	}
}

// start begins the session for a namespace.
func (w *customWatches) start(schema *kv.Schema) *customSession {
	cf := w.feed
	s := &customSession{schema: schema}
	// The session calls the function with cf.mu held. fresh says for each document ID whether the pager has supplied it.
	s.Session = broker.NewSession(cf.broker(), schema.Name, &cf.mu, func(fresh map[string]bool) {
		if w.sessions[schema.Name] != s {
			return // the session has been stopped
		}
		for id, ok := range fresh {
			cf.board.PagerAnswered(s.key(id), ok)
		}
		cf.dispatch() // starts the reads that this makes necessary, and wakes the watchers
	})

	ctx, cancel := context.WithCancel(context.Background())
	ended, end := context.WithCancel(context.Background())
	s.cancel = cancel
	s.ended = ended
	w.sessions[schema.Name] = s
	go func() {
		defer end()
		s.Run(ctx)
	}()
	return s
}

// stop cancels a session. It cannot wait for it, because cf.mu is held, so it leaves that to the next unsubscribe.
func (w *customWatches) stop(s *customSession) {
	s.cancel()
	delete(w.sessions, s.schema.Name)
	w.feed.awaitLater(s.ended)
}

// rebind registers the watched documents of a namespace again after it was recreated or removed, or its pager has changed.
func (w *customWatches) rebind(ns string) {
	old := w.sessions[ns]
	if old != nil {
		w.stop(old)
	}

	for name := range w.feed.pagers.watchers { // all watched documents
		if id, ok := strings.CutPrefix(name, ns+"/"); ok {
			if old != nil {
				w.feed.board.PagerAnswered(old.key(id), true) // stop waiting for the old pager
			}
			w.Watch(name, Seen{})
		}
	}
}
