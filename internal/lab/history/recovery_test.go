package history

import (
	"slices"
	"testing"
	"time"
)

func TestBackAfterHeal(t *testing.T) {
	tries := []try{
		{"a", 10, 90, true}, // before
		{"b", 95, 130, false}, {"b", 135, 190, true},
		{"c", 150, 160, true}, // nobody tried before
		{"d", 90, 300, false}, {"d", 310, 400, false},
		{"e", 95, 105, true}, {"e", 110, 900, false},
	}
	took, never := back(tries, 100)
	for name, want := range map[string]time.Duration{"b": 90, "c": 10, "d": 300, "e": 5} {
		if took[name] != want {
			t.Errorf("%s: %d, want %d", name, took[name], want)
		}
	}
	if len(took) != 4 || !slices.Equal(never, []string{"d"}) {
		t.Errorf("%v %v", took, never)
	}
}
