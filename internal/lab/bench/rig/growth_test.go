package rig

import (
	"encoding/json"
	"testing"
)

// The ratio for empty replicas can be encoded as JSON.
func TestRatioOfZero(t *testing.T) {
	b, err := json.Marshal([]any{ratioOrNil(3, 2), ratioOrNil(3, 0), ratioOrNil(0, 0)})
	if err != nil || string(b) != "[1.5,null,null]" {
		t.Errorf("%s, %v", b, err)
	}
}
