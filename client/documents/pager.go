package documents

import (
	"slices"
	"strings"

	"dmalloc/message"
)

// DocumentPager is notified of which documents are watched through a client. Calls do not overlap, and they block the
// watchers. A method must therefore return at once, and must not use the client. To serve reads and decide on writes, see
// package pagers.
type DocumentPager interface {
	// Watch is called when a document gets its first watcher. seen is what that watcher already has.
	Watch(name string, seen Seen)
	// Unwatch is called when the document's last watcher has left.
	Unwatch(name string)
}

// pagerNotifier counts the watchers of each document, and notifies the pagers of the first and the last one.
type pagerNotifier struct {
	pagers   []DocumentPager
	watchers map[string]int // by document
}

func (p *pagerNotifier) addWatcher(s Seen) {
	p.watchers[s.Name]++
	if p.watchers[s.Name] == 1 {
		for _, x := range p.pagers {
			x.Watch(s.Name, s)
		}
	}
}

func (p *pagerNotifier) removeWatcher(name string) {
	p.watchers[name]--
	if p.watchers[name] == 0 {
		delete(p.watchers, name)
		for _, x := range p.pagers {
			x.Unwatch(name)
		}
	}
}

// mirrorPager is the DocumentPager for mirrored namespaces. It asks the leader of a document's company to fetch the document from
// the other service as soon as it is watched, rather than at the next listing of the namespace.
type mirrorPager struct{ feed *changeFeed }

func (s mirrorPager) Watch(name string, _ Seen) {
	st := s.feed.store
	ns, id, _ := strings.Cut(name, "/")
	schema, err := st.FindNamespace(st.Directory(), ns)
	if err != nil || !schema.Pager.Mirrors() {
		return
	}
	x, err := locate(schema, name, id)
	if err != nil {
		return
	}
	if p := s.feed.pollers[x.feedID()]; p != nil {
		p.seekKeys = append(p.seekKeys, x.key) // changeFeed.startRequests passes them to seek
	}
}

func (s mirrorPager) Unwatch(string) {} // the leader itself forgets documents that nobody has created

// seek asks the leader to fetch mirrored documents. If that fails, the next listing of the namespace finds them.
func (p *poller) seek(keys [][]byte) {
	ctx, cancel := p.feed.store.WithTimeout(p.ctx, readTimeout)
	defer cancel()
	for batch := range slices.Chunk(keys, maxReadBatch) {
		m := message.New(message.SEEK)
		for _, key := range batch {
			m.Data = message.AppendItem(m.Data, &message.Item{Kind: message.CheckKey, Key: key})
		}
		if _, err := p.feed.store.Do(ctx, companyOf(p.id), m); err != nil {
			return
		}
	}
}
