package owner

import "testing"

func TestDragonboatHasTheSettingsThatAreLinked(t *testing.T) {
	if !entrySliceLinked {
		t.Error("Dragonboat has renamed what entries.go sets; each entry allocates 45 KB again")
	}
}
