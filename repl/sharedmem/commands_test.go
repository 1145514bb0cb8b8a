package sharedmem

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// A job cannot continue with older pages, because the cluster has none.
func TestMapsAdvisesAcceptingALossOnlyOfSavedMemory(t *testing.T) {
	const job = message.ArenaPrefix + "7"
	for _, c := range []struct {
		unlinked string
		lost     uint64
		want     string
	}{
		{"", 0, ""},
		{job, 0, ""},
		{"solver", 0, "solver unlinked"},
		{"", message.PageSize, "run `map accept"},
		{"solver", message.PageSize, "run `map accept"},
		{job, message.PageSize, "the job's heap"},
	} {
		note := noteOn(message.Mapped{Kind: message.SharedMemory, Unlinked: c.unlinked, Lost: c.lost})
		if !strings.HasPrefix(note, c.want) || c.want == "" && note != "" {
			t.Errorf("unlinked by %q, %d bytes lost: got %q, want %q", c.unlinked, c.lost, note, c.want)
		}
	}
}
