package message

import "testing"

func TestBatchWeight(t *testing.T) {
	for _, row := range []struct {
		format, weight, want int
		now                  uint64
	}{
		{format: firstWeightedFormat - 1, weight: 5},
		{format: firstWeightedFormat, weight: 1},
		{format: firstWeightedFormat, weight: 5, want: 5},
		{format: firstWeightedFormat, weight: MaxWeight, want: MaxWeight, now: 1e12},
	} {
		b := Batch{Format: row.format, Weight: row.weight, Now: row.now}
		got, err := DecodeBatch(b.AppendHead(nil, 0))
		if err != nil || got.Weight != row.want || got.Now != row.now {
			t.Errorf("decoded %+v and %v, want %+v", got, err, row)
		}
	}

	tooHeavy := Batch{Format: firstWeightedFormat, Weight: MaxWeight + 1}
	if _, err := DecodeBatch(tooHeavy.AppendHead(nil, 0)); err == nil {
		t.Errorf("weight %d was accepted, want an error", tooHeavy.Weight)
	}
}
