package sigcache

import (
	"crypto/sha256"
	"slices"
	"sync"

	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// generationSize is the capacity of each of the cache's two generations. When the young one is full, it replaces the old one.
const generationSize = 8192

type cacheKey [sha256.Size]byte

var cache struct {
	sync.Mutex
	young, old map[cacheKey]struct{}
}

func keyOf(key message.PublicKey, d signed.Digest, s signed.Signature) cacheKey {
	return sha256.Sum256(slices.Concat(key[:], d[:], s[:]))
}

// lookUp reports whether a signature is cached, and moves a hit to the young generation. With insert, it also adds a missing
// one.
func lookUp(n cacheKey, insert bool) bool {
	cache.Lock()
	defer cache.Unlock()
	if _, is := cache.young[n]; is {
		return true
	}
	_, is := cache.old[n]
	if is || insert {
		if cache.young == nil || len(cache.young) == generationSize {
			cache.old, cache.young = cache.young, map[cacheKey]struct{}{}
		}
		cache.young[n] = struct{}{}
	}
	return is
}

// Verify is signed.Verify with a cache.
func Verify(key message.PublicKey, d signed.Digest, s signed.Signature) bool {
	n := keyOf(key, d, s)
	if lookUp(n, false) {
		return true
	}
	if !signed.Verify(key, d, s) {
		return false
	}
	lookUp(n, true)
	return true
}

// Key is a signed.Key that caches its own signatures, so that this process need not verify them.
type Key struct{ signed.PrivateKey }

// Sign signs a digest.
func (k Key) Sign(d signed.Digest) signed.Signature {
	s := k.PrivateKey.Sign(d)
	lookUp(keyOf(k.Public(), d, s), true)
	return s
}
