package memory

import (
	"strings"
	"testing"
	"time"

	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/message"
)

func TestOutOfMemoryNamesSkippedCompanies(t *testing.T) {
	all := []packing.Space{{ID: 1, Bytes: 1 << 20, Nodes: []message.NodeID{0, 1, 2}}, {ID: 2, Bytes: 1 << 20, Nodes: []message.NodeID{1, 2, 3}, Leaderless: true}}
	for i := range 6 {
		all = append(all, packing.Space{ID: message.CompanyID(3 + i), Bytes: 4096, Nodes: []message.NodeID{4}})
	}
	err := outOfMemoryError(2<<20, "", all)
	s := err.Error()
	for _, want := range []string{"cannot allocate 2 MiB: only 1048 KiB is free; ",
		"the largest free range is 1 MiB in company 1 (nodes 0,1,2);", "; skipped for lack of a leader: company 2; request less"} {
		if !strings.Contains(s, want) {
			t.Errorf("%s; it does not say %q", s, want)
		}
	}
	const rounded = "only 1706 MiB is free; the largest free range is 1706 MiB in"
	if err := outOfMemoryError(100<<30, "", []packing.Space{{ID: 1, Bytes: 1747488 << 10}}); !strings.Contains(err.Error(), rounded) {
		t.Errorf("%v; want %q", err, rounded)
	}
	mc := New(rpctest.New(&message.Directory{Companies: []message.Company{{}, {Capacity: 5}, {Capacity: 7}}}, nil), Config{})
	mc.avoid(2, time.Hour)
	if s := mc.spaces(); len(s) != 2 || s[0].ID != 2 || !s[0].Leaderless || s[1].Leaderless {
		t.Errorf("%+v", s)
	}
}

// The refusal of a name reaches the caller, who must find the directory's code in it.
func TestNameRefusalKeepsItsCode(t *testing.T) {
	if code := message.CodeOf(nameRefusal{message.Errorf(message.Taken, "taken")}); code != message.Taken {
		t.Errorf("the code is %s, want %s", code, message.Taken)
	}
}
