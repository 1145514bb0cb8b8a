package liars

import (
	"reflect"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
)

// play checks count histories, from the seed first on.
func play(t *testing.T, first, count uint64) {
	total := Many(Config{Seed: first}, count)
	if f := total.Failed; f != nil {
		t.Fatalf("%s\nseed %d: %v", strings.Join(f.Story, "\n"), f.Config.Seed, f.Err)
	}
	if uint64(total.Histories) != count || total.Lies == 0 || total.Convicted == 0 || total.Left == 0 {
		t.Errorf("%+v", total)
	}
}

func TestHistories(t *testing.T) {
	slow.Thorough(t)
	play(t, 0, 1000)
}

func TestASeedIsAHistory(t *testing.T) {
	for seed := range uint64(20) {
		c := Config{Seed: seed, Tell: true}
		if a, b := Run(c), Run(c); !reflect.DeepEqual(a, b) || len(a.Story) == 0 {
			t.Fatalf("seed %d plays\n%s\nand then\n%s", seed, strings.Join(a.Story, "\n"), strings.Join(b.Story, "\n"))
		}
	}
}
