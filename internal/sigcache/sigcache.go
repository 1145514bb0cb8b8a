package sigcache

import (
	"crypto/sha256"
	"slices"
	"sync"

	"dmalloc/internal/core/signed"
	"dmalloc/message"
)

// generation is how many signatures are remembered at least.
const generation = 8192

type name [sha256.Size]byte

var memory struct {
	sync.Mutex
	young, old map[name]struct{}
}

func nameOf(key message.PublicKey, d signed.Digest, s signed.Signature) name {
	return sha256.Sum256(slices.Concat(key[:], d[:], s[:]))
}

// known says whether a signature is remembered. With learn it is from now on.
func known(n name, learn bool) bool {
	memory.Lock()
	defer memory.Unlock()
	if _, is := memory.young[n]; is {
		return true
	}
	_, is := memory.old[n]
	if is || learn {
		if memory.young == nil || len(memory.young) == generation {
			memory.old, memory.young = memory.young, map[name]struct{}{}
		}
		memory.young[n] = struct{}{}
	}
	return is
}

// Verify is signed.Verify.
func Verify(key message.PublicKey, d signed.Digest, s signed.Signature) bool {
	n := nameOf(key, d, s)
	if known(n, false) {
		return true
	}
	if !signed.Verify(key, d, s) {
		return false
	}
	known(n, true)
	return true
}

// Key is a signed.Key whose signatures need not be checked when they come back.
type Key struct{ signed.PrivateKey }

// Sign signs a digest.
func (k Key) Sign(d signed.Digest) signed.Signature {
	s := k.PrivateKey.Sign(d)
	known(nameOf(k.Public(), d, s), true)
	return s
}
