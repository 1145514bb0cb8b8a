package faults

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

// MaxFaults is the most faults in a Set. Beyond that, Add fails with Busy.
const MaxFaults = 256

// Set holds the active faults of a cluster, in the order in which they were added. The zero Set is empty.
type Set struct {
	last   uint64 // the last ID assigned; at least as high as every ID in faults
	faults []Fault
}

// Add adds a fault, and returns it with its ID set. Only one company can be held at a time.
func (s *Set) Add(f Fault) (Fault, error) {
	held := slices.IndexFunc(s.faults, func(x Fault) bool { return x.Kind == Hold })
	if f.Kind == Hold && held >= 0 {
		return Fault{}, message.Errorf(message.InvalidArgument, "company %s is already held; run `raft release` first", s.faults[held].Company)
	}
	if len(s.faults) >= MaxFaults {
		return Fault{}, message.Errorf(message.Busy, "the limit of %d active faults has been reached; run `heal` before adding %s", MaxFaults, f)
	}

	s.last++
	f = f.clone()
	f.ID = s.last
	s.faults = append(s.faults, f)
	return f.clone(), nil
}

// List returns a copy of the faults, oldest first.
func (s Set) List() []Fault {
	all := make([]Fault, len(s.faults))
	for i, f := range s.faults {
		all[i] = f.clone()
	}
	return all
}

// Heal removes the faults that match c, and returns them.
func (s *Set) Heal(c Choice) []Fault {
	return s.end(c.matches)
}

// Expire removes the faults that have expired by now, and returns them.
func (s *Set) Expire(now time.Time) []Fault {
	return s.end(func(f Fault) bool { return !f.Until.IsZero() && !f.Until.After(now) })
}

// Next returns the earliest expiry time, or false if no fault has one.
func (s Set) Next() (first time.Time, ok bool) {
	for _, f := range s.faults {
		if !f.Until.IsZero() && (!ok || f.Until.Before(first)) {
			first, ok = f.Until, true
		}
	}
	return first, ok
}

// end removes the faults that match, and returns them.
func (s *Set) end(match func(Fault) bool) (ended []Fault) {
	var left []Fault
	for _, f := range s.faults {
		if match(f) {
			ended = append(ended, f)
		} else {
			left = append(left, f)
		}
	}
	s.faults = left
	return ended
}

// Choice selects faults to heal. The zero Choice selects all.
type Choice struct {
	ID    uint64 // 0 matches any ID
	Kinds []Kind // empty matches any kind
}

func (c Choice) matches(f Fault) bool {
	return (c.ID == 0 || f.ID == c.ID) && (len(c.Kinds) == 0 || slices.Contains(c.Kinds, f.Kind))
}

// healChoices maps the arguments of `heal` to kinds. "partition" includes OneWay, because the same command creates both.
var healChoices = []struct {
	words string
	kinds []Kind
}{
	{"partition", []Kind{Partition, OneWay}},
	{"slow", []Kind{Slow}},
	{"drop", []Kind{Drop, DropReplies}},
	{"disk", []Kind{DiskFull, DiskSlow}},
	{"disk full", []Kind{DiskFull}},
	{"disk slow", []Kind{DiskSlow}},
	{"clock", []Kind{Clock}},
	{"lie", []Kind{Lying}},
	{"hold", []Kind{Hold}},
}

// ParseChoice parses the arguments of `heal`: a fault's ID, a kind, or nothing to select all faults.
func ParseChoice(words []string) (Choice, error) {
	joined := strings.Join(words, " ")
	if joined == "" || joined == "all" {
		return Choice{}, nil
	}
	var known []string
	for _, c := range healChoices {
		if c.words == joined {
			return Choice{Kinds: slices.Clone(c.kinds)}, nil
		}
		known = append(known, c.words)
	}
	if id, err := message.ParseNumber(joined); err == nil && id > 0 {
		return Choice{ID: id}, nil
	}
	return Choice{}, message.Errorf(message.InvalidArgument,
		"cannot heal %s: expected a fault number from `faults`, one of %s, or no argument to heal all faults", message.Quote(joined), strings.Join(known, ", "))
}

// setJSON is the JSON form of a Set.
type setJSON struct {
	Last   uint64  `json:"last"`
	Faults []Fault `json:"faults"`
}

func (s Set) MarshalJSON() ([]byte, error) {
	return json.Marshal(setJSON{s.last, s.List()})
}

// UnmarshalJSON decodes the output of MarshalJSON. It rejects input that no valid Set could have produced.
func (s *Set) UnmarshalJSON(b []byte) error {
	var k setJSON
	if err := json.Unmarshal(b, &k); err != nil {
		return fmt.Errorf("read the saved faults: %w", err)
	}
	if len(k.Faults) > MaxFaults {
		return message.Errorf(message.InvalidArgument, "read the saved faults: found %d, but the limit is %d", len(k.Faults), MaxFaults)
	}

	// The IDs must increase, and none may be above the last one assigned.
	before := uint64(0)
	for _, f := range k.Faults {
		if f.ID <= before || f.ID > k.Last {
			return message.Errorf(message.InvalidArgument, "read the saved faults: ID %d of %s is not between %d and %d", f.ID, f, before+1, k.Last)
		}
		before = f.ID
	}
	s.last = k.Last
	s.faults = k.Faults
	return nil
}
