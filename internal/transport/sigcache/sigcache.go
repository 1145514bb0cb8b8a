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

// cacheKey is the hash of a public key, a digest and a signature.
type cacheKey [sha256.Size]byte

var cache struct {
	sync.Mutex
	young, old map[cacheKey]struct{}
}

func keyOf(key message.PublicKey, d signed.Digest, s signed.Signature) cacheKey {
	return sha256.Sum256(slices.Concat(key[:], d[:], s[:]))
}

// The values for the argument insert of lookUp.
const (
	onlyLookUp = false
	addMissing = true
)

// lookUp reports whether a signature is cached, and moves a hit to the young generation. With insert, it also adds a missing
// one.
func lookUp(entry cacheKey, insert bool) bool {
	cache.Lock()
	defer cache.Unlock()

	if _, found := cache.young[entry]; found {
		return true
	}

	_, found := cache.old[entry]
	if found || insert {
		if cache.young == nil || len(cache.young) == generationSize {
			cache.old = cache.young
			cache.young = map[cacheKey]struct{}{}
		}
		cache.young[entry] = struct{}{}
	}
	return found
}

// Verify is signed.Verify with a cache.
func Verify(key message.PublicKey, d signed.Digest, s signed.Signature) bool {
	entry := keyOf(key, d, s)
	if lookUp(entry, onlyLookUp) {
		return true
	}
	if !signed.Verify(key, d, s) {
		return false
	}
	lookUp(entry, addMissing)
	return true
}

// Key is a signed.Key that caches its own signatures, so that this process need not verify them.
type Key struct{ signed.PrivateKey }

// Sign signs a digest.
func (k Key) Sign(d signed.Digest) signed.Signature {
	s := k.PrivateKey.Sign(d)
	lookUp(keyOf(k.Public(), d, s), addMissing)
	return s
}
