//go:build long

package disk

import (
	"testing"

	"dmalloc/internal/testing/slow"
)

// DISK2, DISK3: Open detects every single-bit flip in the files, unless the bit is in the trailing mark.
func TestEveryFlippedBit(t *testing.T) {
	slow.Sequential(t)
	closed, killed, expected := filesAtRest(t)
	for what, m := range map[string]*memFS{"closed": closed, "killed": killed} {
		flips, cut := 0, 0
		paths, last := m.paths(), newestSegment(m)
		for _, path := range paths {
			size := len(m.bytes(path))
			for at := range size {
				for bit := range 8 {
					corrupted := m.afterKill()
					corrupted.edit(path, func(b []byte) []byte { b[at] ^= 1 << bit; return b })
					s, err := open(corrupted, "d", testID, small)
					flips++
					if isDamage(err) {
						continue
					}
					if err != nil {
						t.Fatalf("%s: bit %d of byte %d of %s: %v", what, bit, at, path, err)
					}
					if path != last || at < size-groupHeader {
						t.Fatalf("%s: bit %d of byte %d of %d of %s was accepted", what, bit, at, size, path)
					}
					if err := expected.diff(s); err != nil {
						t.Fatalf("%s: bit %d of byte %d of %s: %v", what, bit, at, path, err)
					}
					_ = s.Close()
					cut++
				}
			}
		}
		if cut > 8*groupHeader {
			t.Errorf("%s: %d flips were accepted", what, cut)
		}
		t.Logf("%s: %d bits of %d files: %d refused, %d in the mark and cut, none served", what, flips, len(paths), flips-cut, cut)
	}
}
