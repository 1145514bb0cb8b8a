package plural

import (
	"math"
	"testing"
)

func TestCount(t *testing.T) {
	for _, row := range []struct {
		n        uint64
		singular string
		want     string
	}{
		{0, "node", "0 nodes"},
		{1, "node", "1 node"},
		{2, "node failure", "2 node failures"},
		{1, "company", "1 company"},
		{2, "company", "2 companies"},
		{2, "key", "2 keys"},
		{2, "y", "2 ys"},
		{math.MaxUint64, "byte", "18446744073709551615 bytes"},
	} {
		if got := Count(row.n, row.singular); got != row.want {
			t.Errorf("Count(%d, %q) = %q, want %q", row.n, row.singular, got, row.want)
		}
	}
}

func TestChoose(t *testing.T) {
	for n, want := range []string{"are", "is", "are"} {
		if got := Choose(n, "is", "are"); got != want {
			t.Errorf("Choose(%d) = %q, want %q", n, got, want)
		}
	}
}
