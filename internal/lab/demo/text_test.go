package demo

import (
	"bytes"
	"testing"
)

func TestEveryByteOfATextIsChecked(t *testing.T) {
	for _, size := range sizes {
		contents := text("juniper", 1234, size)
		if got := valueOf("juniper", contents); got != 1234 {
			t.Fatalf("valueOf(%q) = %s, want version 1234", contents, describe(got))
		}

		for i := range contents {
			damaged := bytes.Clone(contents)
			damaged[i] = '#'
			if got := valueOf("juniper", damaged); got != foreign {
				t.Errorf("valueOf(%q) = %s, want another client's data", damaged, describe(got))
			}
		}
	}
}

// A user can write anything into a block. It counts as a version only if it is exactly that version's text.
func FuzzValueOf(f *testing.F) {
	f.Add(text("apple", 7, 64))
	f.Add(make([]byte, 32))
	f.Add([]byte("apple v0: "))
	f.Add([]byte("apple v18446744073709551615:"))
	f.Fuzz(func(t *testing.T, contents []byte) {
		want := contents
		switch value := valueOf("apple", contents); value {
		case absent:
			t.Fatalf("valueOf(%q) says that there is no block", contents)
		case foreign:
		case blank:
			want = make([]byte, len(contents))
		default:
			want = text("apple", value, uint64(len(contents)))
		}
		if !bytes.Equal(contents, want) {
			t.Errorf("%q was taken for %q", contents, want)
		}
	})
}
