package mapped

import (
	"context"
	"slices"
	"testing"

	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/client/runs"
	"dmalloc/message"
)

const base = message.HeapBase + message.PageSize

// fakeCluster has one page at base, and answers each MAP with status.
type fakeCluster struct {
	taken  bool // the name exists already
	status message.Code
	freed  bool
}

func (f *fakeCluster) answer(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
	a := m.Answer(message.Done, "")
	switch m.Op {
	case message.NAMES:
		if f.taken {
			a.Data = message.AppendName(nil, message.Name{Name: "m", Address: base})
		}
	case message.MALLOC, message.DUMP:
		a.Address, a.Size = base, message.PageSize
	case message.FREE:
		f.freed = true
	case message.MAP:
		a.Status, a.Index = f.status, 1
	}
	return a, nil
}

// clientOf returns a MapClient for fake nodes.
func clientOf(nodes rpctest.Nodes) MapClient {
	d := rpctest.Directory()
	cl := rpctest.New(d, rpctest.Serving(d, nodes))
	return New(memory.New(cl, memory.Config{Runs: runs.New(cl, nil)}))
}

// Map frees only what it has allocated itself, and only if the mapping certainly does not exist.
func TestMapCleansUpOnlyItsOwnAllocation(t *testing.T) {
	for name, c := range map[string]struct {
		cluster   fakeCluster
		size      uint64
		exclusive bool
		want      message.Code
		freed     bool
	}{
		"new":                  {fakeCluster{}, 1, false, message.Done, false},
		"new and refused":      {fakeCluster{status: message.Unsupported}, 1, false, message.Unsupported, true},
		"new, outcome unknown": {fakeCluster{status: message.Timeout}, 1, false, message.Timeout, false},
		"existing":             {fakeCluster{taken: true}, 1, false, message.Done, false},
		"existing and refused": {fakeCluster{taken: true, status: message.Unsupported}, 1, false, message.Unsupported, false},
		"existing, too small":  {fakeCluster{taken: true}, message.PageSize + 1, false, message.Taken, false},
		"existing, exclusive":  {fakeCluster{taken: true}, 1, true, message.Taken, false},
		"empty":                {fakeCluster{}, 0, false, message.InvalidArgument, false},
	} {
		if _, err := MapWith(t.Context(), clientOf(c.cluster.answer), "m", c.size, c.exclusive); message.CodeOf(err) != c.want || c.cluster.freed != c.freed {
			t.Errorf("%s: returned %v, and freed is %v", name, err, c.cluster.freed)
		}
	}
}

func TestDescribePageReconcilesReports(t *testing.T) {
	x := &message.Mapping{Address: base, Size: message.PageSize, Units: make([]message.Unit, 1)}
	for name, c := range map[string]struct {
		uses    []message.PageUse
		state   string
		holders []message.NodeID
	}{
		"no reports":        {nil, "logged", nil},
		"two readers":       {[]message.PageUse{{Node: 1, State: "shared"}, {Node: 2, State: "shared"}}, "shared", []message.NodeID{1, 2}},
		"newer writer wins": {[]message.PageUse{{Node: 1, State: "exclusive", Version: 5}, {Node: 2, State: "exclusive", Version: 4}}, "exclusive", []message.NodeID{1}},
		"in transit":        {[]message.PageUse{{Node: 1, State: "absent", Rate: 9}}, "moving", nil},
	} {
		if p := describePage(x, "", c.uses, base); p.State != c.state || !slices.Equal(p.Holders, c.holders) {
			t.Errorf("%s: the page is %s on %v", name, p.State, p.Holders)
		}
	}
}
