package integrity

import (
	"testing"
	"unsafe"
)

func TestHashNoticesEveryFlippedBit(t *testing.T) {
	words := make([]uint64, 40)
	for i := range words {
		words[i] = uint64(i%3) << i
	}
	intact := Hash(0).Words(words...).Sum()
	for i := range words {
		for bit := range 64 {
			words[i] ^= 1 << bit
			if Hash(0).Words(words...).Sum() == intact {
				t.Errorf("bit %d of word %d does not change the sum", bit, i)
			}
			words[i] ^= 1 << bit
		}
	}
}

func TestHashNoticesTheUnusedBitsOfAFlag(t *testing.T) {
	flag := true
	intact := Hash(0).Flag(&flag)
	*(*byte)(unsafe.Pointer(&flag)) ^= 4
	if Hash(0).Flag(&flag) == intact {
		t.Error("the flipped bit does not change the hash")
	}
}
