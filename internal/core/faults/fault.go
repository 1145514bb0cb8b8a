package faults

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/message"
)

// Kind is the type of a fault.
type Kind uint8

const (
	Partition Kind = iota + 1
	OneWay
	Slow
	Drop
	DiskFull
	DiskSlow
	Clock
	Lying
	DropReplies
	Hold

	kindEnd
)

var kinds = [...]string{
	Partition:   "partition",
	OneWay:      "one-way",
	Slow:        "slow",
	Drop:        "drop",
	DiskFull:    "disk full",
	DiskSlow:    "disk slow",
	Clock:       "clock",
	Lying:       "lie",
	DropReplies: "drop replies",
	Hold:        "hold",
}

func (k Kind) String() string {
	if k > 0 && k < kindEnd {
		return kinds[k]
	}
	return fmt.Sprintf("kind_%d", uint8(k))
}

// Lie is a Byzantine behavior of a node's register replica. The zero Lie means that the node is honest.
type Lie uint8

const (
	Old    Lie = iota + 1 // acknowledges writes, but returns the previous value
	Other                 // returns a forged value with a higher tag, so that it looks newer than the true one
	Split                 // returns a forged value, an old value and the true value in turn
	Silent                // does not reply
)

var lies = [...]string{Old: "old", Other: "other", Split: "split", Silent: "silent"}

func (l Lie) String() string { return lies[l] }

// Lies returns the names of the lie modes.
func Lies() []string { return slices.Clone(lies[1:]) }

const (
	MaxDelay = time.Minute    // limit on the delay of a frame or sync, for one fault or several combined
	MaxClock = 24 * time.Hour // limit on a clock offset, for one fault or several combined
)

// Fault is an injected fault that lasts until it is healed. Kind determines which fields apply.
type Fault struct {
	ID      uint64 // assigned by Set.Add; 0 before that
	Kind    Kind
	Groups  [][]message.NodeID // Partition: two or more, disjoint. OneWay: the first cannot reach the second
	Node    message.NodeID     // the affected node; for Slow and Drop, one end of the link
	Other   message.NodeID     // the other end of Slow and Drop
	By      time.Duration      // Slow, DiskSlow: the delay. Clock: the offset
	Loss    float64            // Drop, DropReplies: percent, above 0
	Lie     Lie                // Lying
	Company message.CompanyID  // Hold
	Until   time.Time          // when the fault expires; zero means never
}

// String formats the fault in the syntax that Parse accepts.
func (f Fault) String() string {
	switch f.Kind {
	case Partition:
		return "partition " + formatGroups(f.Groups, "|")
	case OneWay:
		return "partition " + formatGroups(f.Groups, ">")
	case Slow:
		return fmt.Sprintf("slow %s %s %s", f.Node, f.Other, f.By)
	case Drop:
		return fmt.Sprintf("drop %s %s %s%%", f.Node, f.Other, strconv.FormatFloat(f.Loss, 'f', -1, 64))
	case DropReplies:
		return fmt.Sprintf("drop replies %s %s%%", f.Node, strconv.FormatFloat(f.Loss, 'f', -1, 64))
	case DiskFull:
		return fmt.Sprintf("disk full %s", f.Node)
	case DiskSlow:
		return fmt.Sprintf("disk slow %s %s", f.Node, f.By)
	case Hold:
		return fmt.Sprintf("raft hold %s", f.Company)
	case Lying:
		return fmt.Sprintf("lie %s %s", f.Node, f.Lie)
	case Clock:
		if f.By >= 0 {
			return fmt.Sprintf("clock %s +%s", f.Node, f.By)
		}
		return fmt.Sprintf("clock %s %s", f.Node, f.By)
	}
	return f.Kind.String()
}

func formatGroups(groups [][]message.NodeID, sep string) string {
	words := make([]string, len(groups))
	for i, g := range groups {
		ids := make([]string, len(g))
		for j, n := range g {
			ids[j] = n.String()
		}
		words[i] = strings.Join(ids, ",")
	}
	return strings.Join(words, sep)
}

func (f Fault) clone() Fault {
	f.Groups = slices.Clone(f.Groups)
	for i := range f.Groups {
		f.Groups[i] = slices.Clone(f.Groups[i])
	}
	return f
}

// faultJSON is the JSON form of a Fault. The text in Fault is authoritative; Kind is only informational.
type faultJSON struct {
	ID    uint64    `json:"id"`
	Kind  string    `json:"kind"`
	Fault string    `json:"fault"`
	Until time.Time `json:"until,omitzero"`
}

func (f Fault) MarshalJSON() ([]byte, error) {
	return json.Marshal(faultJSON{f.ID, f.Kind.String(), f.String(), f.Until})
}

// UnmarshalJSON decodes the output of MarshalJSON. It rejects any fault that Parse would reject.
func (f *Fault) UnmarshalJSON(b []byte) error {
	var k faultJSON
	if err := json.Unmarshal(b, &k); err != nil {
		return err
	}
	parsed, err := Parse(strings.Fields(k.Fault), message.MaxNodes) // the cluster's size is not known here, so accept any node
	if err != nil {
		return err
	}
	parsed.ID = k.ID
	parsed.Until = k.Until
	*f = parsed
	return nil
}
