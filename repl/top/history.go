package top

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"slices"

	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

const (
	historyMS        = 10 * 60 * 1000 // milliseconds of history
	maxHistoryBytes  = 32 << 20       // bytes of history
	segmentLength    = 32             // deltas per full state, which bounds the cost of reconstructing one
	minStateGapMS    = 50             // minimum milliseconds between two recorded states that differ only in metrics
	sampleIntervalMS = 900            // milliseconds between throughput samples
	maxEvents        = 1000           // events that are remembered
)

// history holds the states of the last ten minutes, so that the user can rewind the view. To save memory, it stores most of them
// as deltas (TOP4). A state is identified by its index, which counts from the oldest one, and so shifts when old states are
// evicted.
type history struct {
	segments []segment       // the oldest first; none is empty
	last     picture.State   // the newest recorded state
	size     int             // bytes in all segments
	samples  []sample        // for the trends; the oldest first
	events   []picture.Event // those of all states, without duplicates; the oldest first
}

// segment is a full state and the deltas that follow it.
type segment struct {
	first   []byte   // the full state, as JSON
	changes [][]byte // each is the delta from the previous state
	moments []moment // one for first, and one for each change
	size    int      // bytes in first and changes
}

// moment is the time of a state and its fingerprint. States that differ only in metrics have the same fingerprint.
type moment struct {
	at          int64
	fingerprint uint64
}

// sample is each node's throughput at one time.
type sample struct {
	at  int64
	ops map[message.NodeID]uint64
}

// fingerprint hashes the parts of a state that are not metrics.
func fingerprint(s picture.State) uint64 {
	h := fnv.New64a()
	fmt.Fprintln(h, s.Verdict)
	for _, n := range s.Nodes {
		fmt.Fprintln(h, n.ID, n.State)
	}
	for _, c := range s.Companies {
		fmt.Fprintln(h, c.ID, c.Owners)
	}
	if n := len(s.Events); n > 0 {
		fmt.Fprintln(h, s.Events[n-1].ID)
	}
	return h.Sum64()
}

// add records a state, and returns how many old ones it evicted. It skips a state that closely follows one with the same fingerprint.
func (p *history) add(s picture.State) (forgotten int, err error) {
	p.note(s) // its throughput and events are recorded even if the state is skipped
	now := moment{at: s.AtMS, fingerprint: fingerprint(s)}
	clockWentBack := s.AtMS < p.last.AtMS

	// Find the segment that s can continue, if there is one.
	var current *segment
	if len(p.segments) > 0 && !clockWentBack {
		current = &p.segments[len(p.segments)-1]
	}
	if current != nil && s.AtMS-p.last.AtMS < minStateGapMS {
		previous := current.moments[len(current.moments)-1]
		if previous.fingerprint == now.fingerprint {
			return 0, nil
		}
	}

	// Store s as a delta, or begin a new segment with it.
	if current != nil && len(current.changes) < segmentLength {
		change, err := picture.Diff(p.last, s)
		if err != nil {
			return 0, err
		}
		current.changes = append(current.changes, change)
		current.moments = append(current.moments, now)
		current.size += len(change)
		p.size += len(change)
	} else {
		first, err := json.Marshal(s)
		if err != nil {
			return 0, err
		}
		if clockWentBack { // earlier timestamps are now ambiguous
			forgotten = len(p.moments())
			p.segments = nil
			p.size = 0
		}
		p.segments = append(p.segments, segment{first: first, moments: []moment{now}, size: len(first)})
		p.size += len(first)
	}
	p.last = s

	forgotten += p.evict(s.AtMS)
	return forgotten, nil
}

// evict drops the oldest segments while the history is too large, or long enough without them. It always keeps the newest segment.
// It returns how many states it dropped.
func (p *history) evict(nowMS int64) (forgotten int) {
	for len(p.segments) > 1 {
		tooLarge := p.size > maxHistoryBytes
		expired := nowMS-p.segments[1].moments[0].at >= historyMS // the later segments alone reach back far enough
		if !tooLarge && !expired {
			break
		}
		forgotten += len(p.segments[0].moments)
		p.size -= p.segments[0].size
		p.segments = slices.Delete(p.segments, 0, 1)
	}
	return forgotten
}

// sampleDue reports whether a state with the given time should add a throughput sample.
func (p *history) sampleDue(nowMS int64) bool {
	if len(p.samples) == 0 {
		return true
	}
	lastMS := p.samples[len(p.samples)-1].at
	clockWentBack := nowMS < lastMS
	return nowMS-lastMS >= sampleIntervalMS || clockWentBack
}

// note records a state's throughput sample and its events.
func (p *history) note(s picture.State) {
	if p.sampleDue(s.AtMS) {
		x := sample{at: s.AtMS, ops: make(map[message.NodeID]uint64, len(s.Nodes))}
		for _, n := range s.Nodes {
			x.ops[n.ID] = n.Ops
		}
		p.samples = append(p.samples, x)
		if len(p.samples) > historyMS/sampleIntervalMS {
			p.samples = slices.Delete(p.samples, 0, 1)
		}
	}

	byID := func(e picture.Event, id uint64) int { return cmp.Compare(e.ID, id) }
	for _, e := range s.Events { // events may arrive out of order
		i, known := slices.BinarySearchFunc(p.events, e.ID, byID)
		if !known {
			p.events = slices.Insert(p.events, i, e)
		}
	}
	if excess := len(p.events) - maxEvents; excess > 0 {
		p.events = slices.Delete(p.events, 0, excess)
	}
}

// moments lists all recorded states, oldest first.
func (p *history) moments() (all []moment) {
	for _, x := range p.segments {
		all = append(all, x.moments...)
	}
	return all
}

// state reconstructs the state with the given index. For an index beyond the end, it returns the newest state.
func (p *history) state(at int) (picture.State, error) {
	for _, x := range p.segments {
		if at >= len(x.moments) {
			at -= len(x.moments)
			continue
		}

		var s picture.State
		if err := json.Unmarshal(x.first, &s); err != nil {
			return s, err
		}
		for _, change := range x.changes[:at] {
			next, err := picture.Apply(s, change)
			if err != nil {
				return s, err
			}
			s = next
		}
		return s, nil
	}
	return p.last, nil
}

// trends returns each node's operations per second, from at most limit samples that end at the time until.
func (p *history) trends(until int64, limit int) map[message.NodeID][]uint64 {
	end := len(p.samples)
	for end > 0 && p.samples[end-1].at > until {
		end--
	}

	out := map[message.NodeID][]uint64{}
	for _, x := range p.samples[max(end-limit, 0):end] {
		for id, ops := range x.ops {
			out[id] = append(out[id], ops)
		}
	}
	return out
}

// eventsUntil returns the events up to a time.
func (p *history) eventsUntil(until int64) []picture.Event {
	end := len(p.events)
	for end > 0 && p.events[end-1].AtMS > until {
		end--
	}
	return p.events[:end:end] // without spare capacity, so that an append cannot overwrite later events
}
