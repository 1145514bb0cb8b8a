package names

import (
	"context"
	"testing"

	"dmalloc/client/internal/idempotency"
	"dmalloc/message"
)

// fakeBackend has the name "x" in company 1, and answers successive TAGS requests with states.
type fakeBackend struct {
	Backend
	states   []message.TagState
	restores int // how many replies come from another generation
	lookups  int
}

func (f *fakeBackend) Key() *idempotency.Key { return nil }

func (f *fakeBackend) Catalog(context.Context) (*message.Directory, error) {
	f.lookups++
	return &message.Directory{Companies: []message.Company{{ID: 0}, {ID: 1}},
		Names: []message.Name{{Name: "x", Address: message.CompanyID(1).Base(), Tag: 7}}}, nil
}

func (f *fakeBackend) Do(_ context.Context, _ message.CompanyID, m *message.Message) (*message.Message, error) {
	if len(f.states) == 0 {
		return nil, message.Errorf(message.Unavailable, "no majority")
	}
	a := m.Answer(message.Done, "")
	if f.restores--; f.restores >= 0 {
		a.Index = 1 << message.IndexBits
	}
	a.Data, f.states = []byte{byte(f.states[0])}, f.states[1:]
	return a, nil
}

func TestNamedChecksTheTag(t *testing.T) {
	for name, c := range map[string]struct {
		backend fakeBackend
		want    message.Code
		lookups int
	}{
		"live":                  {fakeBackend{states: []message.TagState{message.TagLive}}, message.Done, 1},
		"freed":                 {fakeBackend{states: []message.TagState{message.TagEnded}}, message.NotAllocated, 1},
		"undecided, then freed": {fakeBackend{states: []message.TagState{message.TagUndecided, message.TagEnded}}, message.NotAllocated, 1},
		"restored meanwhile":    {fakeBackend{states: []message.TagState{message.TagEnded, message.TagLive}, restores: 1}, message.Done, 2},
		"company unavailable":   {fakeBackend{}, message.Unavailable, 1},
	} {
		if _, err := New(&c.backend).Named(t.Context(), "x"); message.CodeOf(err) != c.want || c.backend.lookups != c.lookups {
			t.Errorf("%s: returned %v after %d reads of the directory", name, err, c.backend.lookups)
		}
	}
}

func TestNamesListsWhatItCannotCheck(t *testing.T) {
	if got, err := New(&fakeBackend{}).Names(t.Context()); err != nil || len(got) != 1 || got[0].Tag != 0 {
		t.Errorf("got %v, %v", got, err)
	}
}
