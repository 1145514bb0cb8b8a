package byname

import (
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

func reference(name string, a message.Addr, size, tag uint64) message.Reference {
	return message.Reference{NameCheck: message.NameCheck{Name: name, Address: a, Tag: tag}, Size: size}
}

// BYNAME2: each address belongs to the last lookup that covered it, unless a later one has displaced that.
func TestLookupsAgainstAddresses(t *testing.T) {
	const addresses = 40
	rapid.Check(t, func(t *rapid.T) {
		l := new(Lookups)
		var tagAt [addresses]uint64
		displaced := false

		for tag := range rapid.Uint64Range(1, 8).Draw(t, "lookups") {
			from := rapid.IntRange(0, addresses-1).Draw(t, "from")
			size := rapid.IntRange(1, min(10, addresses-from)).Draw(t, "size")
			l.Add(reference("x", message.Addr(from), uint64(size), tag+1))

			for a := from; a < from+size; a++ {
				if old := tagAt[a]; old != 0 {
					displaced = true
					for i := range tagAt {
						if tagAt[i] == old {
							tagAt[i] = 0
						}
					}
				}
				tagAt[a] = tag + 1
			}
		}

		for a, want := range tagAt {
			if got, _ := l.At(message.Addr(a)); got.Tag != want {
				t.Errorf("At(%d) has tag %d, want %d", a, got.Tag, want)
			}
		}
		if err := l.Displaced(); (err != nil) != displaced {
			t.Errorf("Displaced() = %v, want an error: %v", err, displaced)
		}
	})
}

func TestRepeatedLookupDisplacesNothing(t *testing.T) {
	l := From(Begin(t.Context(), reference("x", 64, 16, 7)))
	l.Add(reference("x", 64, 16, 7))
	if err := l.Displaced(); err != nil {
		t.Errorf("Displaced() = %v, want nil", err)
	}
}
