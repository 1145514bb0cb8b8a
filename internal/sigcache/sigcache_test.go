package sigcache

import (
	"encoding/binary"
	"testing"

	"dmalloc/internal/core/signed"
)

func TestOnlyRightSignaturesAreRemembered(t *testing.T) {
	k := Key{signed.NewKey(make([]byte, 32))}
	d, other := signed.Digest{1}, signed.Digest{2}
	s := k.Sign(d)
	for range 2 {
		if !Verify(k.Public(), d, s) || Verify(k.Public(), other, s) || !Verify(k.Public(), other, k.PrivateKey.Sign(other)) {
			t.Fatal("a signature is judged wrongly")
		}
	}
}

func TestMemoryIsBoundedAndKeepsWhatIsUsed(t *testing.T) {
	used := name{31: 1}
	known(used, true)
	for i := range uint64(5 * generation) {
		var n name
		binary.LittleEndian.PutUint64(n[:], i)
		if known(n, true); i%(generation/2) == 0 && !known(used, false) {
			t.Fatalf("forgotten after %d others", i)
		}
	}
	if n := len(memory.young) + len(memory.old); n > 2*generation || known(name{}, false) {
		t.Errorf("%d are remembered", n)
	}
}
