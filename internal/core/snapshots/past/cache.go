package past

import (
	"slices"

	"dmalloc/internal/core/snapshots/image"
)

// maxCachedChunks limits the cache. Most chunks are pages of 4 KiB.
const maxCachedChunks = 512

// chunkCache caches recent chunks of a remote source, because every page read needs the trees above the page. It also reads
// ahead, for reads that span several pages.
type chunkCache struct {
	remote image.Source
	chunks map[image.Name]image.Piece
	parent map[image.Name]image.Name // the tree that refers to a chunk
	ahead  int                       // the number of pages that the current read still needs; part.read sets it
}

func newChunkCache(remote image.Source) *chunkCache {
	n := &chunkCache{remote: remote}
	n.clear()
	return n
}

func (n *chunkCache) clear() {
	n.chunks = map[image.Name]image.Piece{}
	n.parent = map[image.Name]image.Name{}
}

// Get implements image.Source. It caches only requests for a single chunk. A request for several comes from a scan, which reads
// each chunk once.
func (n *chunkCache) Get(names []image.Name) ([]image.Piece, error) {
	if len(names) != 1 {
		return n.remote.Get(names)
	}
	if p, ok := n.chunks[names[0]]; ok {
		return []image.Piece{p}, nil
	}

	wanted := n.withReadahead(names[0])
	got, err := n.remote.Get(wanted)
	if err != nil && len(wanted) > 1 { // a prefetched chunk may be the missing one
		wanted = names
		got, err = n.remote.Get(wanted)
	}
	if err != nil {
		return nil, err
	}

	if len(n.chunks)+len(got) > maxCachedChunks { // there is no eviction order; a full cache starts over
		n.clear()
	}
	// Cache the chunks. For a tree, also record it as the parent of its children, so that withReadahead can find their siblings.
	for i, p := range got {
		n.chunks[wanted[i]] = p
		if p.Kind != image.Tree {
			continue
		}
		children, err := p.Names()
		if err != nil {
			return nil, err
		}
		for _, child := range children {
			n.parent[child] = wanted[i]
		}
	}
	return got[:1], nil // the others were read ahead
}

// withReadahead returns name and its following siblings, up to n.ahead chunks in all.
func (n *chunkCache) withReadahead(name image.Name) []image.Name {
	tree, ok := n.chunks[n.parent[name]]
	if !ok || n.ahead < 2 {
		return []image.Name{name}
	}
	all, err := tree.Names()
	at := slices.Index(all, name)
	if err != nil || at < 0 {
		return []image.Name{name}
	}
	return all[at:min(len(all), at+n.ahead)]
}
