package transfer

import (
	"encoding/json"
	"testing"
)

func TestOlderResultsHaveNoFalseZero(t *testing.T) {
	for stored, want := range map[string]int64{`{"keys":2}`: -1, `{"keys":2,"replaced":0,"counted":true}`: 0} {
		var r recorded
		if err := json.Unmarshal([]byte(stored), &r); err != nil || r.imported().Replaced != want {
			t.Errorf("%s: got %+v, %v", stored, r.imported(), err)
		}
	}
}
