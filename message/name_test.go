package message

import (
	"slices"
	"testing"
)

func FuzzParseNames(f *testing.F) {
	f.Add(EncodeNames([]Name{{"config", HeapBase, 7}, {"", 0, 0}}))
	f.Add([]byte{1, 1, 65})
	f.Fuzz(func(t *testing.T, b []byte) {
		all, err := ParseNames(b)
		if err != nil {
			return
		}
		if again, err := ParseNames(EncodeNames(all)); err != nil || !slices.Equal(again, all) {
			t.Errorf("%v was read back as %v, %v", all, again, err)
		}
	})
}
