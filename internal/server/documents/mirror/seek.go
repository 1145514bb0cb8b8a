package mirror

import (
	"context"

	"dmalloc/client/copy"
	"dmalloc/client/documents"
)

// maxSought limits the watched documents that exist on neither side. The oldest are dropped first.
const maxSought = 1000

// seek starts to watch a remote document as soon as a local client watches it, so that the client need not wait for it. The
// mirror finds all other remote documents only when it next lists the remote namespace.
func seek(ctx context.Context, cfg *Config, c *copy.Copy) {
	var sought []string // the names that this loop has started to watch, oldest first
	for {
		select {
		case keys := <-cfg.Sought:
			// Find the names that c does not watch yet.
			known := map[string]bool{"": true} // MirrorName returns "" for a key that names no document
			var more []string
			for _, name := range c.Names() {
				known[name] = true
			}
			for _, key := range keys {
				if name := documents.MirrorName(cfg.Heap.Store, cfg.Table.Name, key); !known[name] {
					known[name] = true
					more = append(more, name)
				}
			}
			_ = c.Watch(more...) // fails if there are too many documents, or if the cluster is unreachable
			sought = append(sought, more...)
		case <-ctx.Done():
			return
		}

		// Drop the oldest names from the list, and stop watching those whose document has not turned up.
		for len(sought) > maxSought {
			if _, err := c.Document(sought[0]); err != nil {
				_ = c.Forget(sought[0]) // fails if the document has unsent edits, and then it must stay
			}
			sought = sought[1:]
		}
	}
}
