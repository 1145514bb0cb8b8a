package top

import (
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/testing/slow"
)

// A moment of the past is shown as it was, and what is remembered has its bounds (TOP4).
func TestHistory(t *testing.T) {
	slow.Skip(t)
	rapid.Check(t, func(t *rapid.T) {
		var p history
		var kept []picture.State
		at, event := int64(noon), uint64(0)
		for range rapid.IntRange(1, 80).Draw(t, "states") {
			s := broken()
			at += int64(rapid.SampledFrom([]int{0, 10, 1000, 60_000}).Draw(t, "later"))
			if rapid.Bool().Draw(t, "something happened") {
				event++
			}
			s.AtMS, s.Events = at, []picture.Event{{ID: event, AtMS: at, Text: "x"}}
			s.Nodes[1].Ops = rapid.Uint64().Draw(t, "ops")
			before := len(p.moments())
			forgotten, err := p.add(s)
			if err != nil {
				t.Fatal(err)
			}
			if len(p.moments()) > before-forgotten {
				kept = append(kept, s)
			}
			kept = kept[forgotten:]
		}
		all := p.moments()
		if len(all) != len(kept) {
			t.Fatalf("%d moments, and %d states", len(all), len(kept))
		}
		i := rapid.IntRange(0, len(all)-1).Draw(t, "moment")
		if got, err := p.state(i); err != nil || !reflect.DeepEqual(got, kept[i]) {
			t.Fatalf("moment %d is %+v, and was %+v (%v)", i, got, kept[i], err)
		}
		if span := at - all[0].at; span > 2*historyMS+segmentLength*60_000 || len(p.samples) > historyMS/sampleIntervalMS || len(p.events) > maxEvents {
			t.Fatalf("%d ms, %d samples and %d events are kept", span, len(p.samples), len(p.events))
		}
	})
}

// However large the states are, the history stays within its memory limit (TOP4), except for its last part.
func TestHistoryIsBounded(t *testing.T) {
	slow.Skip(t)
	var p history
	for i := range segmentLength + 8 {
		s := picture.State{AtMS: noon + int64(1000*i), Verdict: strings.Repeat(string(rune('a'+i%26)), 1<<20)}
		if _, err := p.add(s); err != nil {
			t.Fatal(err)
		}
	}
	if len(p.moments()) == 0 || len(p.segments) > 1 && p.size > maxHistoryBytes {
		t.Errorf("%d moments in %d parts take %d bytes", len(p.moments()), len(p.segments), p.size)
	}
}

// Each event is listed once and in order, even if it arrives late.
func TestEventsAreListedOnce(t *testing.T) {
	var p history
	tell := func(ids ...uint64) {
		s := picture.State{AtMS: noon}
		for _, id := range ids {
			s.Events = append(s.Events, picture.Event{ID: id, AtMS: int64(100 * id)})
		}
		if _, err := p.add(s); err != nil {
			t.Fatal(err)
		}
	}
	tell(1, 2, 4)
	tell(2, 3, 4, 5)
	tell(4, 5, 6)
	var ids []uint64
	for _, e := range p.eventsUntil(550) {
		ids = append(ids, e.ID)
	}
	if want := []uint64{1, 2, 3, 4, 5}; !reflect.DeepEqual(ids, want) {
		t.Errorf("%v, want %v", ids, want)
	}
}
