package rig

import (
	"encoding/json"
	"math/rand/v2"
	"testing"

	"dmalloc/message"
)

// The ratio for empty replicas can be encoded as JSON.
func TestRatioOfZero(t *testing.T) {
	b, err := json.Marshal([]any{ratioOrNil(3, 2), ratioOrNil(3, 0), ratioOrNil(0, 0)})
	if err != nil || string(b) != "[1.5,null,null]" {
		t.Errorf("%s, %v", b, err)
	}
}

func TestGrowthAccessesFitTheirAllocation(t *testing.T) {
	if offset := growthOffset(rand.New(rand.NewPCG(1, 2)), growthPiece); offset != 0 {
		t.Errorf("an access of a whole allocation starts at %d, want 0", offset)
	}

	for _, cfg := range []Config{{Size: growthPiece + 1, Transfer: growthPiece}, {Size: 16, Transfer: 0}} {
		s := &Session{Config: cfg}
		if err := s.growth(t.Context()); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("growth with --size %d --transfer %d = %v, want InvalidArgument", cfg.Size, cfg.Transfer, err)
		}
	}
}
