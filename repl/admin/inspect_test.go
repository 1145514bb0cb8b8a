package admin

import (
	"testing"

	"dmalloc/message"
)

func TestOneRound(t *testing.T) {
	for _, tt := range []struct {
		reads, fast uint64
		want        string
	}{{0, 0, ""}, {1, 1, "100.0"}, {3, 1, "33.3"}, {5, 0, "0.0"}} {
		got, ok := oneRound([]message.Counter{{Name: "register_reads_one_round", Value: tt.fast}, {Name: "register_reads", Value: tt.reads}})
		if got != tt.want || ok != (tt.want != "") {
			t.Errorf("%d of %d: %q", tt.fast, tt.reads, got)
		}
	}
}
