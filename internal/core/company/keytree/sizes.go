package keytree

import (
	"bytes"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// maxSizes bounds a Sizes, which starts again when it is full.
const maxSizes = 1 << 16

// Sizes caches the result of Of for each list chunk, by the chunk's name. Snapshots share most of their lists, so measuring another one
// reads little.
type Sizes map[image.Name]uint64

// Of returns the bytes of the users' keys and values below a stored root. Locks and internal keys do not count.
func (s Sizes) Of(src image.Source, root image.Name) (uint64, error) {
	return s.below(Open(src, root), root, 0)
}

// size returns the bytes of users' keys and values in a parsed chunk. Only a leaf has keys, so it is 0 for a list.
func (p *parsed) size() (sum uint64) {
	for i, key := range p.keys {
		// A key begins with its table's ID and a byte for the key space. TableKeys is the space of the users' keys.
		isTableKey := len(key) > message.TableID && key[message.TableID] == message.TableKeys
		if isTableKey && !bytes.HasPrefix(key, []byte(message.LockTable)) {
			sum += uint64(len(key[message.TableID+1:])) + p.entries[i].Size() // without the table's ID and the byte of the key space
		}
	}
	return sum
}

// below returns the size of the keys and values below a chunk. The recursion ends at the leaves, or with an error beyond maxDepth.
func (s Sizes) below(tree *Stored, name image.Name, depth int) (sum uint64, _ error) {
	if known, ok := s[name]; ok {
		return known, nil
	}

	p, err := tree.get([]image.Name{name}, depth)
	if err != nil {
		return 0, err
	}
	sum = p.size()
	for _, child := range p.children {
		size, err := s.below(tree, child, depth+1)
		if err != nil {
			return 0, err
		}
		sum += size
	}

	if len(s) >= maxSizes {
		clear(s)
	}
	if p.children != nil { // only lists are cached
		s[name] = sum
	}
	return sum, nil
}
