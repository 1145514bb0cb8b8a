package names

import (
	"context"
	"strconv"
	"testing"

	"dmalloc/client/internal/idempotency"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/message"
)

// fakeBackend has the name "x" in company 1, and answers successive TAGS requests with states.
type fakeBackend struct {
	Backend
	states     []message.TagState
	restores   int // how many replies come from another generation
	reindexing int // how many reads of the index find it empty and incomplete
	lookups    int // reads of the index
}

var fakeDirectory = &message.Directory{Raised: 6, Companies: []message.Company{{ID: 0}, {ID: 1}}}

func (f *fakeBackend) Key() *idempotency.Key               { return nil }
func (f *fakeBackend) ParentNames() NameClient             { return NameClient{} }
func (f *fakeBackend) Snapshot(context.Context) *past.Heap { return nil }
func (f *fakeBackend) Directory() *message.Directory       { return fakeDirectory }

func (f *fakeBackend) Do(_ context.Context, _ message.CompanyID, m *message.Message) (*message.Message, error) {
	a := m.Answer(message.Done, "")
	if m.Op == message.NAMES {
		if f.lookups++; f.lookups <= f.reindexing {
			a.Length = 1
		} else {
			a.Data = message.AppendName(nil, message.Name{Name: "x", Address: message.CompanyID(1).Base(), Tag: 7})
		}
		return a, nil
	}
	if len(f.states) == 0 {
		return nil, message.Errorf(message.Unavailable, "no majority")
	}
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
		"not indexed yet":       {fakeBackend{states: []message.TagState{message.TagLive}, reindexing: 1}, message.Done, 2},
		"company unavailable":   {fakeBackend{}, message.Unavailable, 1},
	} {
		if _, err := New(&c.backend).Named(t.Context(), "x"); message.CodeOf(err) != c.want || c.backend.lookups != c.lookups {
			t.Errorf("%s: returned %v after %d reads of the directory", name, err, c.backend.lookups)
		}
	}
}

// A repeated lookup asks only the company, but it always asks.
func TestHintsAreConfirmed(t *testing.T) {
	b := &fakeBackend{states: []message.TagState{message.TagLive, message.TagLive, message.TagEnded, message.TagEnded}}
	nc := New(b)
	for i, want := range []struct {
		code    message.Code
		lookups int
	}{{message.Done, 1}, {message.Done, 1}, {message.NotAllocated, 2}} {
		if _, err := nc.Named(t.Context(), "x"); message.CodeOf(err) != want.code || b.lookups != want.lookups {
			t.Errorf("lookup %d returned %v after %d reads of the directory", i, err, b.lookups)
		}
	}
}

func TestHintsAreBounded(t *testing.T) {
	var h hints
	for i := range 2 * maxHints {
		h.put(hint{Name: message.Name{Name: strconv.Itoa(i)}})
	}
	if len(h.byName) != maxHints {
		t.Errorf("there are %d hints, want %d", len(h.byName), maxHints)
	}
}

func TestNamesListsWhatItCannotCheck(t *testing.T) {
	if got, err := New(&fakeBackend{}).Names(t.Context()); err != nil || len(got) != 1 || got[0].Tag != 0 {
		t.Errorf("got %v, %v", got, err)
	}
}
