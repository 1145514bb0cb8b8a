package sigcache

import (
	"encoding/binary"
	"testing"

	"dmalloc/internal/core/registers/signed"
)

func TestOnlyValidSignaturesAreCached(t *testing.T) {
	k := Key{signed.NewKey(make([]byte, 32))}
	d, other := signed.Digest{1}, signed.Digest{2}
	s := k.Sign(d)
	for range 2 {
		if !Verify(k.Public(), d, s) || Verify(k.Public(), other, s) || !Verify(k.Public(), other, k.PrivateKey.Sign(other)) {
			t.Fatal("a signature is judged wrongly")
		}
	}
}

func TestCacheIsBoundedAndKeepsUsedEntries(t *testing.T) {
	used := cacheKey{31: 1}
	lookUp(used, true)
	for i := range uint64(5 * generationSize) {
		var n cacheKey
		binary.LittleEndian.PutUint64(n[:], i)
		if lookUp(n, true); i%(generationSize/2) == 0 && !lookUp(used, false) {
			t.Fatalf("forgotten after %d others", i)
		}
	}
	if n := len(cache.young) + len(cache.old); n > 2*generationSize || lookUp(cacheKey{}, false) {
		t.Errorf("%d are remembered", n)
	}
}
