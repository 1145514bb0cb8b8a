package documents

import (
	"context"
	"slices"
	"strings"

	"dmalloc/message"
)

// DocumentPager hears which documents are watched through a Heap: V39, V40. Calls come one after another, and watchers wait for them. So they
// have to return at once, and may not use the Heap.
type DocumentPager interface {
	// Watch says that a document is watched now. seen is what the first watcher has of it. It is not called again before Unwatch.
	Watch(name string, seen Seen)
	// Unwatch says that the last watcher has left.
	Unwatch(name string)
}

// pagerNotifier says how many watch a document, and tells those who want to know when the first one comes and when the last one has left.
type pagerNotifier struct {
	pagers   []DocumentPager
	watchers map[string]int // by document
}

func (p *pagerNotifier) addWatcher(s Seen) {
	if p.watchers[s.Name]++; p.watchers[s.Name] == 1 {
		for _, x := range p.pagers {
			x.Watch(s.Name, s)
		}
	}
}

func (p *pagerNotifier) removeWatcher(name string) {
	if p.watchers[name]--; p.watchers[name] == 0 {
		delete(p.watchers, name)
		for _, x := range p.pagers {
			x.Unwatch(name)
		}
	}
}

// mirrorPager is the DocumentPager of namespaces that mirror those of another service. It has the leader of a document's company ask for the document
// over there as soon as somebody watches it here, and not when the namespace is listed next.
type mirrorPager struct{ feed *changeFeed }

func (s mirrorPager) Watch(name string, _ Seen) {
	st := s.feed.store
	ns, id, _ := strings.Cut(name, "/")
	in, err := st.FindNamespace(st.Directory(), ns)
	if err != nil || !in.Pager.Mirrors() {
		return
	}
	if x, err := locate(in, name, id); err == nil {
		if p := s.feed.pollers[x.feedID()]; p != nil {
			p.seekKeys = append(p.seekKeys, x.key)
		}
	}
}

func (s mirrorPager) Unwatch(string) {} // the leader forgets by itself what nobody has made

// seek has the leader look for documents. If it does not answer, they are found when the namespace is listed next.
func (p *poller) seek(keys [][]byte) {
	ctx, cancel := context.WithTimeout(p.ctx, pollWait+unreachableTimeout)
	defer cancel()
	for some := range slices.Chunk(keys, maxReadBatch) {
		m := message.New(message.SEEK)
		for _, key := range some {
			m.Data = message.AppendItem(m.Data, &message.Item{Kind: message.CheckKey, Key: key})
		}
		if _, err := p.feed.store.Do(ctx, companyOf(p.id), m); err != nil {
			return
		}
	}
}
