package names

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

const (
	maxHints = 16384 // about 2 MiB

	// hintTimeout is how long a lookup waits for the company of a hint. It is short, because that company may be down while the
	// name already belongs to an allocation in another company.
	hintTimeout = 250 * time.Millisecond
)

// hint is the entry that a name had at its last lookup, and the generation of its company then.
type hint struct {
	message.Name
	generation uint64
}

// hints lets a lookup skip the read of the directory. A hint is never trusted: its company confirms it for each lookup.
type hints struct {
	mu     sync.RWMutex
	byName map[string]hint
}

func (h *hints) get(name string) (hint, bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	x, ok := h.byName[name]
	return x, ok
}

// put stores a hint. If there are too many, it evicts an arbitrary one.
func (h *hints) put(x hint) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byName == nil {
		h.byName = map[string]hint{}
	}
	if len(h.byName) >= maxHints {
		for name := range h.byName {
			delete(h.byName, name)
			break
		}
	}
	h.byName[x.Name.Name] = x
}

func (h *hints) drop(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.byName, name)
}

// confirmHint looks up a name by its hint, and reports whether that is still true. One read is enough for a linearizable result,
// because a name keeps its allocation for as long as the tag is live.
func (nc NameClient) confirmHint(ctx context.Context, name string) (lookupResult, bool) {
	x, ok := nc.hints.get(name)
	if !ok {
		return lookupResult{}, false
	}

	// A restore or a recovery raises the company's generation, and invalidates the hint.
	d := nc.rpc.Directory()
	if home := rpc.CompanyIn(d, x.Address); home != nil && home.Generation == x.generation {
		ctx, cancel := nc.rpc.WithTimeout(ctx, hintTimeout)
		defer cancel()
		r, state, err := nc.askTag(ctx, d, home.ID, x.Name)
		if err == nil && state == message.TagLive {
			return lookupResult{Reference: r, home: home, tagged: true}, true
		}
	}
	nc.hints.drop(name)
	return lookupResult{}, false
}
