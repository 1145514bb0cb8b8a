package keytree

import (
	"bytes"
	"slices"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

const (
	maxDepth   = 64      // of lists; a real tree of this depth would have more than 2^60 keys
	maxFetch   = 32      // chunks in one request
	cacheBytes = 4 << 20 // of chunks that a Stored keeps
)

// Stored reads the chunks that [Tree.Write] has written. It is not safe for concurrent use.
//
// Lists have no separator keys, because programs that read the tree as a stream would refuse them (KEYTREE5). A search instead
// compares with the first key below each child that it probes, so it fetches about log2(leaves) leaves and the lists above them.
type Stored struct {
	src    image.Source
	root   image.Name
	cache  map[image.Name]*parsed
	cached int // the size of the chunks in the cache, in bytes
}

// parsed is a list, or a leaf with at least one row.
type parsed struct {
	children []image.Name
	keys     [][]byte
	entries  []Entry
}

// Open returns a reader of the keys below a root. It fetches nothing yet.
func Open(src image.Source, root image.Name) *Stored {
	return &Stored{src: src, root: root, cache: map[image.Name]*parsed{}}
}

// Range calls f for the keys in [from, before) in order, until f returns false. Unlike in [Tree.Range], a nil before is no bound.
func (s *Stored) Range(from, before []byte, f func(key []byte, e Entry) bool) error {
	r := reading{Stored: s, from: from, before: before, f: f}
	_, err := r.read(s.root, 0)
	return err
}

// reading is one call of Range.
type reading struct {
	*Stored
	from, before []byte
	f            func([]byte, Entry) bool
	last         []byte // the last key of the previous leaf
	leaves       int    // read so far
}

// read visits the keys below a chunk, and reports whether the range goes on after them.
func (r *reading) read(name image.Name, depth int) (more bool, err error) {
	p, err := r.get([]image.Name{name}, depth)
	if err != nil {
		return false, err
	}
	if p.children == nil {
		return r.readLeaf(p)
	}

	// Only the way down to the first leaf needs a search. After that, each list is read from its start.
	first := 0
	if r.leaves == 0 {
		first, err = r.childFor(p, r.from, depth)
		if err != nil {
			return false, err
		}
	}

	for rest := p.children[first:]; len(rest) > 0; rest = rest[1:] {
		// Fetch the next children together, so that read finds them in the cache. The more leaves a caller has read, the more it
		// is likely to read.
		prefetch := min(len(rest), max(r.leaves, 1), maxFetch)
		if _, err := r.get(rest[:prefetch], depth+1); err != nil {
			return false, err
		}
		more, err := r.read(rest[0], depth+1)
		if !more || err != nil {
			return false, err
		}
	}
	return true, nil
}

func (r *reading) readLeaf(p *parsed) (more bool, err error) {
	if r.leaves > 0 && bytes.Compare(r.last, p.keys[0]) >= 0 {
		return false, corrupt("keys are out of order")
	}
	r.last = p.keys[len(p.keys)-1]
	r.leaves++

	first, _ := slices.BinarySearchFunc(p.keys, r.from, bytes.Compare)
	for i := first; i < len(p.keys); i++ {
		pastEnd := r.before != nil && bytes.Compare(p.keys[i], r.before) >= 0
		if pastEnd || !r.f(p.keys[i], p.entries[i]) {
			return false, nil
		}
	}
	return true, nil
}

// childFor returns the last child of a list that begins at or before a key, or the first child.
func (s *Stored) childFor(list *parsed, key []byte, depth int) (int, error) {
	low, high := 0, len(list.children)-1
	for low < high && len(key) > 0 { // an empty key is before all others, so it needs no search, and no fetch
		middle := (low + high + 1) / 2

		// Descend to the first leaf below the middle child.
		p, err := s.get(list.children[middle:middle+1], depth+1)
		for below := depth + 2; err == nil && p.children != nil; below++ {
			p, err = s.get(p.children[:1], below)
		}
		if err != nil {
			return 0, err
		}

		if bytes.Compare(p.keys[0], key) <= 0 {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low, nil
}

// get returns the chunk names[0], which is at the given depth. If that is not in the cache, it fetches and caches the others with
// it.
func (s *Stored) get(names []image.Name, depth int) (*parsed, error) {
	if depth > maxDepth {
		return nil, corrupt("the lists are nested too deeply")
	}
	if p := s.cache[names[0]]; p != nil {
		return p, nil
	}

	pieces, err := s.src.Get(names)
	if err != nil {
		return nil, err
	}

	if s.cached > cacheBytes { // evict before adding, so that the chunks just fetched are in the cache
		clear(s.cache)
		s.cached = 0
	}
	for i, piece := range pieces {
		p, err := parse(piece)
		if err != nil {
			return nil, err
		}
		s.cache[names[i]] = p
		s.cached += len(piece.Body)
	}
	return s.cache[names[0]], nil
}

// LeafKeys returns the keys in a chunk, or nil if it does not have the form of a leaf. They point into the chunk.
// size is the bytes of the users' keys and values among them, as in Sizes.Of.
func LeafKeys(piece image.Piece) (keys [][]byte, entries []Entry, size uint64) {
	if p, err := parse(piece); err == nil {
		return p.keys, p.entries, p.size()
	}
	return nil, nil, 0
}

// parse decodes a chunk. One of the kind image.Bytes is a leaf, and any other must be a list.
func parse(piece image.Piece) (*parsed, error) {
	p := new(parsed)
	if piece.Kind != image.Bytes {
		list, err := image.ParseList(piece)
		if err == nil && (len(list.Names) == 0 || len(list.Text) > 0) {
			err = corrupt("a list has no children or contains unexpected text")
		}
		p.children = list.Names
		return p, err
	}

	// The loop runs at least once, so that an empty leaf fails as a malformed row.
	for rest := piece.Body; len(rest) > 0 || len(p.keys) == 0; {
		key, e, next, ok := parseRow(rest)
		outOfOrder := len(p.keys) > 0 && bytes.Compare(p.keys[len(p.keys)-1], key) >= 0
		if !ok || outOfOrder {
			return nil, corrupt("a row is malformed or out of order")
		}
		p.keys = append(p.keys, key)
		p.entries = append(p.entries, e)
		rest = next
	}
	return p, nil
}

func corrupt(why string) error {
	return message.Errorf(message.Corrupt, "the snapshot has an invalid chunk of keys: %s", why)
}
