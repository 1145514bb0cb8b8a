package company

import (
	"reflect"
	"testing"

	"dmalloc/message"
)

// A switch that is missing from rulesByFormat would never be on, and one that is on in every format would have no purpose.
func TestEverySwitchIsOffAtFirstAndOnAtLast(t *testing.T) {
	oldest, latest := reflect.ValueOf(*rulesOf(message.OldestFormat)), reflect.ValueOf(*rulesOf(message.LatestFormat))
	for field, value := range latest.Fields() {
		if before := oldest.FieldByIndex(field.Index); before.Bool() || !value.Bool() {
			t.Errorf("%s is %v in the oldest format and %v in the latest, want false and true", field.Name, before.Bool(), value.Bool())
		}
	}
}
