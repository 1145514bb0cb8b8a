package httpdrill

import (
	"fmt"
	"time"
)

// Checks that a finding can come from.
const (
	CheckRepeat = "repeat" // a repeated request had another outcome than the first
	CheckResult = "http"   // a status or the state differs from what the acknowledged changes imply
	CheckStuck  = "stuck"  // a request was not answered although no fault was active
)

// Finding is one broken guarantee.
type Finding struct {
	Check    string
	Scenario string
	Text     string
	Requests []string // that led to it, with their replies
}

// Figures say how much the workload did.
type Figures struct {
	Skipped     string         `json:"skipped,omitempty"` // why it did not run
	Requests    int            `json:"requests"`          // attempts, without the probes
	Unanswered  int            `json:"unanswered"`        // attempts that failed, timed out or were abandoned
	Changes     int            `json:"changes"`           // distinct keyed requests
	OutOfMemory int            `json:"out_of_memory"`     // changes of scenarios that were refused for lack of space
	Repeats     Repeats        `json:"repeats"`
	Listings    int            `json:"listings"` // of tables, during and after transactions
	Watches     int            `json:"watches"`  // connections to a table's event stream that reached its current state
	Filled      int            `json:"filled"`   // how often the filler took all the free space that it found
	Probes      int            `json:"probes"`   // that succeeded
	Rounds      map[string]int `json:"rounds"`   // that reached their end, by scenario
	Routes      map[string]int `json:"routes"`   // answered requests, by route, without GET
}

// Repeats counts the answers that were compared with the first answer to their request.
type Repeats struct {
	Concurrent int   `json:"concurrent"` // sent at the same time as the first
	Soon       int   `json:"soon"`       // within the round
	Later      int   `json:"later"`      // after it
	OtherNode  int   `json:"other_node"` // of all these, answered by another node than the first
	OldestMS   int64 `json:"oldest_ms"`  // the longest time between a request and its repeat
}

// Lines describes the figures for people.
func (f *Figures) Lines() []string {
	if f.Skipped != "" {
		return []string{"HTTP was not tested and progress was not checked: " + f.Skipped}
	}
	r := f.Repeats
	lines := []string{
		fmt.Sprintf("HTTP: %d requests, %d of them unanswered; %d changes with idempotency keys; %d routes; %d table listings; %d table watches", f.Requests, f.Unanswered, f.Changes, len(f.Routes), f.Listings, f.Watches),
		fmt.Sprintf("retries: %d concurrent, %d immediate, %d delayed (by up to %v); %d of them on another node", r.Concurrent, r.Soon, r.Later,
			(time.Duration(r.OldestMS) * time.Millisecond).Round(100*time.Millisecond), r.OtherNode),
	}
	if f.Filled > 0 || f.OutOfMemory > 0 {
		lines = append(lines, fmt.Sprintf("full heap: filled %d times; %d HTTP changes were rejected for lack of space", f.Filled, f.OutOfMemory))
	}
	return lines
}
