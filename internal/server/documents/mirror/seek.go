package mirror

import (
	"context"

	"dmalloc/client/copy"
)

// maxSought limits the watched documents that exist on neither side. The oldest are dropped first.
const maxSought = 1000

// seek starts to watch a remote document as soon as a local client watches it. Other documents are found by the next listing.
func seek(ctx context.Context, cfg *Config, c *copy.Copy) {
	var sought []string
	for {
		select {
		case keys := <-cfg.Sought:
			known := map[string]bool{"": true} // MirrorName returns "" for a key that names no document
			var more []string
			for _, name := range c.Names() {
				known[name] = true
			}
			for _, key := range keys {
				if name := cfg.Heap.MirrorName(cfg.Table.Name, key); !known[name] {
					known[name] = true
					more = append(more, name)
				}
			}
			_ = c.Watch(more...) // fails if there are too many documents, or if the cluster is unreachable
			sought = append(sought, more...)
		case <-ctx.Done():
			return
		}

		for len(sought) > maxSought {
			if _, err := c.Document(sought[0]); err != nil {
				_ = c.Forget(sought[0]) // fails if the document has unsent edits, and then it must stay
			}
			sought = sought[1:]
		}
	}
}
