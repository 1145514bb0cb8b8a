package mapped

import (
	"context"
	"slices"
	"testing"

	"dmalloc/message"
)

const base = message.HeapBase + message.PageSize

// fakeBackend has one page at base, and answers each MAP with status.
type fakeBackend struct {
	Backend
	taken  bool // the name exists already
	status message.Code
	freed  bool
}

func (f *fakeBackend) Directory() *message.Directory { return &message.Directory{} }
func (f *fakeBackend) Holder() message.NodeID        { return 0 }

func (f *fakeBackend) Named(context.Context, string) (message.Addr, error) { return base, nil }

func (f *fakeBackend) NamesOf(context.Context, []message.Addr) (map[message.Addr]string, error) {
	return nil, nil
}

func (f *fakeBackend) CompanyOf(context.Context, message.Addr) (message.CompanyID, error) {
	return 1, nil
}

func (f *fakeBackend) Lookup(context.Context, message.Addr) (message.Allocation, error) {
	return message.Allocation{Address: base, Size: message.PageSize}, nil
}

func (f *fakeBackend) MallocInOneCompany(ctx context.Context, _ uint64, _ string, _ bool) (message.Allocation, error) {
	if f.taken {
		return message.Allocation{}, message.Errorf(message.Taken, "taken")
	}
	return f.Lookup(ctx, base)
}

func (f *fakeBackend) Free(context.Context, message.Addr) error {
	f.freed = true
	return nil
}

func (f *fakeBackend) Do(_ context.Context, _ message.CompanyID, m *message.Message) (*message.Message, error) {
	return m.Answer(f.status, ""), nil
}

// Map frees only what it has allocated itself, and only if the mapping certainly does not exist.
func TestMapCleansUpOnlyItsOwnAllocation(t *testing.T) {
	for name, c := range map[string]struct {
		backend   fakeBackend
		size      uint64
		exclusive bool
		want      message.Code
		freed     bool
	}{
		"new":                  {fakeBackend{}, 1, false, message.Done, false},
		"new and refused":      {fakeBackend{status: message.Unsupported}, 1, false, message.Unsupported, true},
		"new, outcome unknown": {fakeBackend{status: message.Timeout}, 1, false, message.Timeout, false},
		"existing":             {fakeBackend{taken: true}, 1, false, message.Done, false},
		"existing and refused": {fakeBackend{taken: true, status: message.Unsupported}, 1, false, message.Unsupported, false},
		"existing, too small":  {fakeBackend{taken: true}, message.PageSize + 1, false, message.Taken, false},
		"existing, exclusive":  {fakeBackend{taken: true}, 1, true, message.Taken, false},
		"empty":                {fakeBackend{}, 0, false, message.InvalidArgument, false},
	} {
		if _, err := MapWith(t.Context(), New(&c.backend), "m", c.size, c.exclusive); message.CodeOf(err) != c.want || c.backend.freed != c.freed {
			t.Errorf("%s: returned %v, and freed is %v", name, err, c.backend.freed)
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
