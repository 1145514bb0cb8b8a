package past

import (
	"slices"

	"dmalloc/internal/core/image"
)

// nearMost is how many pieces stay near: most are pages of 4 KiB.
const maxCachedChunks = 512

// near is a source that is far away, with what it gave last at hand. Who reads a page needs the trees above it, and who reads
// on needs the pages behind it: those come with it.
type chunkCache struct {
	remote image.Source
	chunks map[image.Name]image.Piece
	parent map[image.Name]image.Name // the tree that a piece was named by
	ahead  int                       // pieces that will be asked for next, if the reader goes on as it says
}

func newChunkCache(far image.Source) *chunkCache {
	n := &chunkCache{remote: far}
	n.clear()
	return n
}

func (n *chunkCache) clear() {
	n.chunks, n.parent = map[image.Name]image.Piece{}, map[image.Name]image.Name{}
}

// Get looks only for single pieces: who asks for several reads all there is, once.
func (n *chunkCache) Get(names []image.Name) ([]image.Piece, error) {
	if len(names) != 1 {
		return n.remote.Get(names)
	}
	if p, ok := n.chunks[names[0]]; ok {
		return []image.Piece{p}, nil
	}
	more := n.withReadahead(names[0])
	got, err := n.remote.Get(more)
	if err != nil && len(more) > 1 { // one that nobody has asked for may be missing
		more = names
		got, err = n.remote.Get(more)
	}
	if err != nil {
		return nil, err
	}
	if len(n.chunks)+len(got) > maxCachedChunks {
		n.clear()
	}
	for i, p := range got {
		n.chunks[more[i]] = p
		if p.Kind != image.Tree {
			continue
		}
		below, err := p.Names()
		if err != nil {
			return nil, err
		}
		for _, b := range below {
			n.parent[b] = more[i]
		}
	}
	return got[:1], nil
}

// behind is a piece with those that stand behind it in its tree, as many as will be asked for.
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
