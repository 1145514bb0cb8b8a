package mirror

import (
	"context"

	"dmalloc/client/copy"
)

// maxSought is how many documents are followed that are on neither side. The oldest go first.
const maxSought = 1000

// seek follows documents on the other side as soon as somebody watches them here. All others come with the next list.
func seek(ctx context.Context, cfg *Config, c *copy.Copy) {
	var sought []string
	for {
		select {
		case keys := <-cfg.Sought:
			known, more := map[string]bool{"": true}, []string(nil)
			for _, name := range c.Names() {
				known[name] = true
			}
			for _, key := range keys {
				if name := cfg.Heap.MirrorName(cfg.Table.Name, key); !known[name] {
					known[name] = true
					more = append(more, name)
				}
			}
			_ = c.Watch(more...) // it fails if there are too many documents, or if the cluster does not answer
			sought = append(sought, more...)
		case <-ctx.Done():
			return
		}
		for len(sought) > maxSought {
			if _, err := c.Document(sought[0]); err != nil {
				_ = c.Forget(sought[0]) // it fails if there is something to be sent, and then it has to stay
			}
			sought = sought[1:]
		}
	}
}
