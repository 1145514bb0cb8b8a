package names

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpctest"
	"dmalloc/message"
)

// fakeCluster has the name "x" in company 1, and answers successive TAGS requests with states.
type fakeCluster struct {
	states     []message.TagState
	restores   int // how many replies come from another generation
	reindexing int // how many reads of the index find it empty and incomplete
	lookups    int // reads of the index
}

func (f *fakeCluster) client() NameClient {
	d := rpctest.Directory()
	return New(rpctest.New(d, rpctest.Serving(d, f.answer)))
}

func (f *fakeCluster) answer(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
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
		return nil, errors.New("connection refused")
	}
	if f.restores--; f.restores >= 0 {
		a.Index = 1 << message.IndexBits
	}
	a.Data, f.states = []byte{byte(f.states[0])}, f.states[1:]
	return a, nil
}

func TestNamedChecksTheTag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			cluster fakeCluster
			want    message.Code
			lookups int
		}{
			"live":                  {fakeCluster{states: []message.TagState{message.TagLive}}, message.Done, 1},
			"freed":                 {fakeCluster{states: []message.TagState{message.TagEnded}}, message.NotAllocated, 1},
			"undecided, then freed": {fakeCluster{states: []message.TagState{message.TagUndecided, message.TagEnded}}, message.NotAllocated, 1},
			"restored meanwhile":    {fakeCluster{states: []message.TagState{message.TagEnded, message.TagLive}, restores: 1}, message.Done, 2},
			"not indexed yet":       {fakeCluster{states: []message.TagState{message.TagLive}, reindexing: 1}, message.Done, 2},
			"company unavailable":   {fakeCluster{}, message.Unavailable, 1},
		} {
			if _, err := c.cluster.client().Named(briefly(t), "x"); message.CodeOf(err) != c.want || c.cluster.lookups != c.lookups {
				t.Errorf("%s: returned %v after %d reads of the directory", name, err, c.cluster.lookups)
			}
		}
	})
}

// A repeated lookup asks only the company, but it always asks.
func TestHintsAreConfirmed(t *testing.T) {
	b := &fakeCluster{states: []message.TagState{message.TagLive, message.TagLive, message.TagEnded, message.TagEnded}}
	nc := b.client()
	for i, want := range []struct {
		code    message.Code
		lookups int
	}{{message.Done, 1}, {message.Done, 1}, {message.NotAllocated, 2}} {
		if _, err := nc.Named(briefly(t), "x"); message.CodeOf(err) != want.code || b.lookups != want.lookups {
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
	synctest.Test(t, func(t *testing.T) {
		if got, err := new(fakeCluster).client().Names(briefly(t)); err != nil || len(got) != 1 || got[0].Tag != 0 {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}
