package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dmalloc/cmd/dmalloc-bench/internal/delay"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/message"
)

// This file runs a comparison. Each Row pairs a task on dmalloc (Ours) with a task on a baseline (Theirs). A round measures both
// tasks of a row once. A peer is a system that can be measured, such as etcd, and package peer starts its servers.

// Bench runs measurements. The real implementation starts processes; tests return fixed numbers.
type Bench interface {
	// Open starts a server of package peer and returns its version. under gives the network and disk delays to inject. A
	// *peer.Missing error means that the server is not installed.
	Open(ctx context.Context, server string, under delay.Conditions) (version string, err error)
	// Close stops the server.
	Close(server string)
	// Measure runs one task and returns its result in the given unit.
	Measure(ctx context.Context, t Task, u Unit) (Sample, error)
}

// Sample is one measurement.
type Sample struct {
	Value  float64 `json:"value"`
	Errors int     `json:"errors"` // operations that failed; they do not count
	Error  string  `json:"first_error,omitempty"`

	P50      float64          `json:"p50_us,omitempty"`  // median latency, if the task has one
	Measured delay.Conditions `json:"measured,omitzero"` // the real round-trip and sync times, if delays were added
	Warning  string           `json:"warning,omitempty"` // why the value may mislead
}

// Outcome holds the results of a row.
type Outcome struct {
	Row
	Version string   // of the peer, where it has one
	Us      []Sample // results of Ours
	Them    []Sample // results of Theirs, from the same rounds
	Skipped string   // why the measurement was skipped or ended early
	Missing bool     // it was skipped because the peer is not installed
}

// Run measures all rows. Adjacent rows that need the same servers share them, and run round by round. Failures are recorded in the
// outcomes. Run returns an error only if ctx ends, along with the outcomes so far. It calls progress after each round of each row.
func Run(
	ctx context.Context, b Bench, rows []Row, rounds int, progress func(o *Outcome, round int),
) ([]Outcome, error) {
	all := make([]Outcome, len(rows))
	for i := range rows {
		all[i].Row = rows[i]
	}

	for i := 0; i < len(all); {
		var group []*Outcome
		first := &all[i].Row
		for ; i < len(all) && all[i].sharesServers(first); i++ {
			group = append(group, &all[i])
		}

		// A row names up to two servers: Heap is the dmalloc cluster, and Server is the baseline.
		if err := runServers(ctx, b, first.Heap, first.Server, group, rounds, progress); err != nil {
			for j := range all {
				if len(all[j].Us) == 0 && all[j].Skipped == "" {
					all[j].Skipped = "the run ended before this row"
				}
			}
			return all, err
		}
	}
	return all, nil
}

// sharesServers reports whether two rows may run on the same servers. Rows with batches get their own, because they would slow
// etcd down for other rows. They leave millions of revisions in it, and they enlarge its read buffer, which etcd 3.4.16 copies
// for every read even when the buffer is empty.
func (r *Row) sharesServers(other *Row) bool {
	sameServers := r.Heap == other.Heap && r.Server == other.Server
	return sameServers && r.Conditions == other.Conditions && r.Theirs.Batch == other.Theirs.Batch
}

// Plan returns outcomes for the rows without measuring them.
func Plan(rows []Row) []Outcome {
	all := make([]Outcome, len(rows))
	for i, r := range rows {
		all[i] = Outcome{Row: r, Skipped: "--plan was given"}
	}
	return all
}

// runServers measures a group of rows that need the same servers. heap names the dmalloc cluster and server the baseline; either
// may be empty. It returns an error only if ctx ends.
func runServers(
	ctx context.Context, b Bench, heap, server string, group []*Outcome, rounds int, progress func(*Outcome, int),
) error {
	var running []string
	closeAll := func() {
		for _, s := range slices.Backward(running) {
			b.Close(s)
		}
		running = nil
	}
	defer closeAll()

	// openAll starts the servers that are not running. That is needed before the first row, and again after a failure.
	openAll := func() error {
		for _, s := range []string{heap, server} {
			if s == "" || slices.Contains(running, s) {
				continue
			}
			version, err := b.Open(ctx, s, group[0].Conditions)
			if err != nil {
				return err
			}
			running = append(running, s)
			if s == server {
				for _, o := range group {
					o.Version = version
				}
			}
		}
		return nil
	}

	for round := range rounds {
		for _, o := range group {
			if !o.due(round) {
				continue
			}
			if err := openAll(); err != nil {
				stopUnfinished(group, rounds, err)
				return context.Cause(ctx) // nil unless the run was interrupted, so the other groups still run
			}
			if err := o.measure(ctx, b, round); err != nil {
				o.stop(err)
				if o.Failed() {
					closeAll() // the failure may have left a server dead or its data incomplete, which would fail the other rows
				}
			}
			if err := context.Cause(ctx); err != nil {
				return err
			}
			progress(o, round)
		}
	}
	return nil
}

// stopUnfinished stops the rows that still have rounds to run.
func stopUnfinished(group []*Outcome, rounds int, err error) {
	for _, o := range group {
		nextRound := len(o.Us)
		if o.due(nextRound) && nextRound < rounds {
			o.stop(err)
		}
	}
}

// due reports whether the row takes part in a round.
func (o *Outcome) due(round int) bool {
	withinLimit := o.Rounds == 0 || round < o.Rounds
	return o.Skipped == "" && withinLimit
}

// stop excludes the row from further rounds, and records why.
func (o *Outcome) stop(err error) {
	o.Skipped = err.Error()
	o.Missing = errors.As(err, new(*peer.Missing))
}

// measure runs both sides once. Their order alternates between rounds.
func (o *Outcome) measure(ctx context.Context, b Bench, round int) error {
	tasks := []Task{o.Ours, o.Theirs}
	var got [2]Sample
	for i := range tasks {
		side := (i + round) % 2
		s, err := b.Measure(ctx, tasks[side], o.Unit)
		if err != nil {
			return fmt.Errorf("%s in round %d: %w", tasks[side].Peer, round+1, err)
		}
		if s.Value <= 0 {
			return message.Errorf(message.Unavailable, "%s completed no operation in round %d: %s", tasks[side].Peer, round+1, s.Error)
		}
		got[side] = s
	}
	o.Us = append(o.Us, got[0])
	o.Them = append(o.Them, got[1])
	return nil
}

// Failed reports whether a row ended early for any reason other than an uninstalled peer.
func (o *Outcome) Failed() bool { return o.Skipped != "" && !o.Missing }
