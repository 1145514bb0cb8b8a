package founding

import (
	"slices"
	"testing"

	"dmalloc/message"
)

func TestRecordHasTheFoundersSites(t *testing.T) {
	r := newRecord(message.Settings{}, Survey{
		{Address: "a:1", Report: &Report{Site: message.Site{Zone: "east", Host: "alpha"}}},
		{Address: "b:1", Report: &Report{}},
	})
	if !slices.Equal(r.Hosts, []string{"alpha", "b"}) || !slices.Equal(r.Settings.Zones, []string{"east", ""}) {
		t.Errorf("hosts %q, zones %q", r.Hosts, r.Settings.Zones)
	}
}
