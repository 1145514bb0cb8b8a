package sigcache

import (
	"crypto/sha256"
	"slices"
	"sync"

	"dmalloc/internal/core/signed"
	"dmalloc/message"
)

// generationSize is how many signatures are remembered at least.
const generationSize = 8192

type cacheKey [sha256.Size]byte

var cache struct {
	sync.Mutex
	young, old map[cacheKey]struct{}
}

func keyOf(key message.PublicKey, d signed.Digest, s signed.Signature) cacheKey {
	return sha256.Sum256(slices.Concat(key[:], d[:], s[:]))
}

// lookUp says whether a signature is remembered. With learn it is from now on.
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

// Verify is signed.Verify.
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

// Key is a signed.Key whose signatures need not be checked when they come back.
type Key struct{ signed.PrivateKey }

// Sign signs a digest.
func (k Key) Sign(d signed.Digest) signed.Signature {
	s := k.PrivateKey.Sign(d)
	lookUp(keyOf(k.Public(), d, s), true)
	return s
}
