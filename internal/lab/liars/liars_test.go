package liars

import (
	"reflect"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
)

// The CI step sim-liars plays 20,000 more.
func TestHistories(t *testing.T) {
	slow.Skip(t)
	total, err := Many(t.Context(), Config{}, 1000, 2, nil)
	if f := total.Failed; f != nil {
		t.Fatalf("%s\nseed %d: %v", strings.Join(f.Story, "\n"), f.Config.Seed, f.Err)
	}
	if err != nil || total.Histories != 1000 || total.Lies == 0 || total.Convicted == 0 || total.Left == 0 {
		t.Errorf("%+v, %v", total, err)
	}
}

func TestASeedIsAHistory(t *testing.T) {
	for seed := range uint64(20) {
		c := Config{Seed: seed, Tell: true}
		if a, b := Run(c), Run(c); !reflect.DeepEqual(a, b) || len(a.Story) == 0 {
			t.Fatalf("seed %d plays\n%s\nand then\n%s", seed, strings.Join(a.Story, "\n"), strings.Join(b.Story, "\n"))
		}
	}
}
