package keytree

import "bytes"

// Scrub checks the keys from a given one on, until it has read about the given number of bytes. It returns the key at which to
// continue, unless it has reached the end. It changes nothing.
func (t *Tree) Scrub(from []byte, budget int) (next []byte, done bool) {
	w := walker{f: func(key []byte, _ Entry) bool {
		if budget <= 0 {
			next = bytes.Clone(key)
		}
		budget -= len(key) + entryBytes
		return next == nil
	}}
	done = w.walk(t.root, from, nil)
	return next, done
}

const entryBytes = 32
