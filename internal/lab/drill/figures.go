package drill

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"dmalloc/internal/core/plural"
	"dmalloc/internal/lab/workload"
)

// KeyFigures say what the workloads did with locks and tables. They count only requests that were answered.
type KeyFigures struct {
	Locks      int `json:"locks"`      // acquisitions
	Increments int `json:"increments"` // writes made under a lock, each of a larger number than the last
	Renewals   int `json:"renewals"`
	Frozen     int `json:"frozen"` // lock holders that deliberately waited until their lock had expired
	Fenced     int `json:"fenced"` // requests that were refused because the lock was lost

	Expiring  int `json:"expiring"`  // puts with a short TTL
	Expired   int `json:"expired"`   // such keys that a read or a condition found to have expired
	Rewritten int `json:"rewritten"` // such keys that were replaced at about their deadline

	Transactions int `json:"transactions"` // transactions that changed several keys
	Listings     int `json:"listings"`
	Counts       int `json:"counts"`
	Exports      int `json:"exports"`
	Imports      int `json:"imports"`

	Events  int `json:"events"`  // events that the watchers received
	Resumes int `json:"resumes"` // times that a watch was resumed at a random node

	Moves int `json:"moves"` // moves of table slots between companies
	Slots int `json:"slots"` // total number of slots in those moves
}

// String describes the figures for people.
func (f *KeyFigures) String() string {
	return strings.Join([]string{
		fmt.Sprintf("locks: %d acquired, %d renewed, %s under them; %s frozen past the deadline, %s fenced",
			f.Locks, f.Renewals, plural.Count(f.Increments, "write"), plural.Count(f.Frozen, "holder"), plural.Count(f.Fenced, "request")),
		fmt.Sprintf("expiry: %d keys with a short TTL, %d seen to expire, %d rewritten at their deadline",
			f.Expiring, f.Expired, f.Rewritten),
		fmt.Sprintf("tables: %d transactions, %d listings, %d counts, %d exports, %d imports",
			f.Transactions, f.Listings, f.Counts, f.Exports, f.Imports),
		fmt.Sprintf("key watches: %d events, %s; slots: %d moved in %s",
			f.Events, plural.Count(f.Resumes, "resumption"), f.Slots, plural.Count(f.Moves, "move")),
	}, "\n  ")
}

// HTTPFigures say what the workloads did over HTTP.
type HTTPFigures struct {
	Skipped     string         `json:"skipped,omitempty"` // why HTTP was not used
	Requests    int            `json:"requests"`          // attempts, without the probes
	Unanswered  int            `json:"unanswered"`        // attempts that failed, timed out or were abandoned
	Changes     int            `json:"changes"`           // distinct requests with an idempotency key
	OutOfMemory int            `json:"out_of_memory"`     // changes that were refused for lack of space
	Repeats     Repeats        `json:"repeats"`
	Listings    int            `json:"listings"` // of tables, during and after transactions
	Watches     int            `json:"watches"`  // connections to a table's event stream that reached its current state
	Filled      int            `json:"filled"`   // how often the filler took all the free space that it found
	Probes      int            `json:"probes"`   // probes that succeeded
	Rounds      map[string]int `json:"rounds"`   // by feature, the answered requests that are typical of it; see typicalRoutes
	Routes      map[string]int `json:"routes"`   // answered requests, by route, without GET
}

// Repeats counts the answers to requests whose idempotency key had been answered before.
type Repeats struct {
	Concurrent int   `json:"concurrent"` // sent at the same time as the first
	Soon       int   `json:"soon"`       // within a second of the first answer
	Later      int   `json:"later"`      // after that
	OtherNode  int   `json:"other_node"` // of all these, answered by another node than the first
	OldestMS   int64 `json:"oldest_ms"`  // the longest time between a request and its repeat
}

// String describes the figures for people.
func (f *HTTPFigures) String() string {
	if f.Skipped != "" {
		return "HTTP was not tested and progress was not checked: " + f.Skipped
	}

	r := f.Repeats
	oldest := (time.Duration(r.OldestMS) * time.Millisecond).Round(100 * time.Millisecond)
	lines := []string{
		fmt.Sprintf("HTTP: %d requests, %d of them unanswered; %d changes with idempotency keys; %d routes; "+
			"%d table listings; %d table watches",
			f.Requests, f.Unanswered, f.Changes, len(f.Routes), f.Listings, f.Watches),
		fmt.Sprintf("retries: %d concurrent, %d immediate, %d delayed (by up to %v); %d of them on another node",
			r.Concurrent, r.Soon, r.Later, oldest, r.OtherNode),
	}
	if f.Filled > 0 || f.OutOfMemory > 0 {
		lines = append(lines, fmt.Sprintf("full heap: filled %d times; %d HTTP changes were rejected for lack of space",
			f.Filled, f.OutOfMemory))
	}
	return strings.Join(lines, "\n  ")
}

// tally adds up the named counters of all workloads. The workloads choose these names when they fill workload.Result.Tally.
// l.report has one result for each workload, once load.finish has run.
func (l *load) tally(names ...string) (n int) {
	for _, x := range l.report {
		for _, name := range names {
			n += x.Tally[name]
		}
	}
	return n
}

// counts returns what the named workload did. An empty name selects the sum of all workloads.
func (l *load) counts(name string) (sum workload.Counts) {
	for _, x := range l.report {
		if name == "" || name == x.Name {
			sum.Add(x.Counts)
		}
	}
	return sum
}

func (l *load) summary() string {
	all := l.counts("")
	// Go and HTTP count the answered requests of the two kinds of clients.
	return fmt.Sprintf("%s: %d requests answered, %d changes, %d events watched",
		plural.Count(len(l.report), "workload"), all.Go+all.HTTP, all.Changes, all.Events)
}

func (l *load) keyFigures() *KeyFigures {
	return &KeyFigures{
		Locks:        l.tally("acquire"),
		Increments:   l.tally("write under a lock"),
		Renewals:     l.tally("renew"),
		Frozen:       l.tally("frozen"),
		Fenced:       l.tally("frozen", "renew: fenced", "release: fenced"),
		Expiring:     l.tally("put with a TTL"),
		Expired:      l.tally("expired"),
		Rewritten:    l.tally("rewritten"),
		Transactions: l.tally("write rows in a transaction"),
		Listings:     l.tally("listing", "scan"),
		Counts:       l.tally("count", "count: taken"),
		Exports:      l.tally("export"),
		Imports:      l.tally("import"),
		Events:       l.counts("key watches").Events,
		Resumes:      l.tally("resumes"),
		Moves:        l.moves,
		Slots:        l.movedSlots,
	}
}

// httpFigures combines the counts of the HTTP transport (l.traffic) with those of the workloads, the probes and the filler.
func (l *load) httpFigures() *HTTPFigures {
	if l.noHTTP != nil { // the reason why the drill could not use HTTP
		return &HTTPFigures{Skipped: l.noHTTP.Error(), Filled: l.filler.filled}
	}

	f := l.traffic.figures
	f.Watches = l.tally("watches")
	f.Filled = l.filler.filled
	f.Probes = int(l.probes.succeeded.Load())
	f.Rounds = map[string]int{
		"listing":       f.Listings,
		"watching":      f.Watches,
		"expiry":        l.counts("expiry").HTTP,
		"durability":    l.counts("values").HTTP,
		"busy document": l.tally("busy document"),
	}
	for name, route := range typicalRoutes() {
		f.Rounds[name] = f.Routes[route]
	}
	maps.DeleteFunc(f.Rounds, func(_ string, n int) bool { return n == 0 })
	return &f
}

// typicalRoutes maps keys of HTTPFigures.Rounds to the route whose requests each counts. The keys are part of the released JSON
// report, so they must not change.
func typicalRoutes() map[string]string {
	return map[string]string{
		"memory":         "PUT /v1/memory/{addr}",
		"memory batches": "POST /v1/batch/write",
		"name conflict":  "PUT /v1/allocations/{addr}",
		"name lifetime":  "DELETE /v1/allocations/{addr}",
		"renaming":       "PUT /v1/names/{name}",
		"transfers":      "POST /v1/transactions",
		"table":          "PUT /v1/tables/{name}",
		"table batches":  "POST /v1/batch/put",
		"counter":        "PUT /v1/tables/{name}/{key}",
		"increments":     "POST /v1/tables/{name}/{key}/increment",
		"content":        "POST /v1/tables/{name}",
		"import":         "POST /v1/import/{name}",
		"documents":      "PUT /v1/documents/{ns}/{id}",
		"locks":          "POST /v1/locks/{lock}",
		"leases":         "POST /v1/leases",
		"registers":      "POST /write",
		"jobs":           "POST /v1/jobs",
		"snapshots":      "POST /v1/snapshots",
	}
}

// httpLines returns the lines of a workload's finding that describe an HTTP request and its reply.
func httpLines(text string) (all []string) {
	for line := range strings.Lines(text) {
		if strings.Contains(line, "HTTP") || strings.Contains(line, " /v1/") {
			all = append(all, strings.TrimSpace(line))
		}
	}
	return all
}
