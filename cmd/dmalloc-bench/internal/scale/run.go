package scale

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/message"
)

// Bench runs measurements. The real implementation starts processes; tests return fixed numbers.
type Bench interface {
	// Open starts a cluster. The previous one must have been closed.
	Open(ctx context.Context, s Shape) error
	Close()
	// MeasureIdle measures the idle cluster.
	MeasureIdle(ctx context.Context) (Idle, error)
	// Fill allocates until the number of allocations is live, and returns the memory per allocation and replica.
	Fill(ctx context.Context, live int) (Memory, error)
	Measure(ctx context.Context, t Task) (Sample, error)
}

// Idle is the resource use of an idle cluster.
type Idle struct {
	CPU      float64 `json:"cpu_percent"` // of a core, all nodes together
	Frames   float64 `json:"frames_per_second"`
	Bytes    float64 `json:"bytes_per_second"`
	Resident float64 `json:"resident_bytes_per_node"`
	Disk     float64 `json:"disk_bytes"` // all nodes together
}

// Memory is the memory use of one allocation on one replica.
type Memory struct {
	Counted  float64 `json:"counted_bytes"`  // by the node itself: tables and pages
	Resident float64 `json:"resident_bytes"` // growth of the processes, including garbage and spare capacity
}

// Sample is one measurement. Per-operation costs are averaged over all requests to the nodes, including warm-up and setup.
type Sample struct {
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_us"`
	P99       float64 `json:"p99_us"`
	CPU       float64 `json:"node_cpu_us"`      // of all nodes, per operation
	Frames    float64 `json:"frames"`           // sent by all nodes, per operation
	PerEntry  float64 `json:"per_entry"`        // operations in one entry of a log
	Errors    int     `json:"errors,omitempty"` // operations that failed; they do not count
	Error     string  `json:"first_error,omitempty"`
}

// Row holds the results of a load.
type Row struct {
	Load
	Many   []Sample // results of Load.Busy, the task with many operations in flight; one per round
	Few    []Sample // results of Load.Lone, the task with one in flight, if there is such a task
	Failed string   // why the measurement was skipped or ended early
}

// Result holds the results of a point.
type Result struct {
	Sweep  *Sweep
	Point  Point
	Start  time.Duration // until every company has a leader; 0 if a cluster was reused
	Idle   *Idle
	Memory *Memory
	Rows   []Row
	Failed string // why the point has no results
}

// Plan sets the rounds, the deadline and the progress callback of a run.
type Plan struct {
	Rounds   int
	Until    time.Time // no point starts after this time; zero: no limit
	Progress func(r *Result)
}

// Run measures all points. Failures are recorded in the results. It returns an error only if ctx ends, along with the results so far.
func Run(ctx context.Context, b Bench, sweeps []Sweep, plan Plan) ([]Result, error) {
	var all []Result
	for i := range sweeps {
		for _, p := range sweeps[i].Points {
			all = append(all, Result{Sweep: &sweeps[i], Point: p, Failed: "not reached before the run ended"})
		}
	}

	open := false
	closeCluster := func() {
		if open {
			b.Close()
			open = false
		}
	}
	defer closeCluster()

	for i := range all {
		r := &all[i]
		r.Failed = ""
		if !plan.Until.IsZero() && time.Now().After(plan.Until) {
			r.Failed = "skipped: the time limit was reached"
			plan.Progress(r)
			continue
		}

		reuse := i > 0 && open && r.canReuseCluster(&all[i-1])
		if !reuse {
			closeCluster()
			begin := time.Now()
			if err := b.Open(ctx, r.Point.Shape); err != nil {
				r.Failed = oneLine(err)
			} else {
				open = true
				r.Start = time.Since(begin)
			}
		}

		if r.Failed == "" {
			r.measure(ctx, b, plan.Rounds)
		}
		if err := context.Cause(ctx); err != nil {
			return all, err
		}
		plan.Progress(r)
	}
	return all, nil
}

// canReuseCluster reports whether a point may run on the cluster of the previous point (SCALE1). A failure at one point must not
// affect the next.
func (r *Result) canReuseCluster(previous *Result) bool {
	sameShape := previous.Sweep == r.Sweep && previous.Point.Shape == r.Point.Shape
	return sameShape && len(previous.Failures()) == 0
}

// measure takes all measurements of a point on a running cluster.
func (r *Result) measure(ctx context.Context, b Bench, rounds int) {
	if r.Sweep.Idle {
		idle, err := b.MeasureIdle(ctx)
		if err != nil {
			r.Failed = "idle measurement: " + oneLine(err)
			return
		}
		r.Idle = &idle
	}
	if r.Point.Live > 0 { // the point is measured with that many live allocations
		m, err := b.Fill(ctx, r.Point.Live)
		if err != nil {
			r.Failed = fmt.Sprintf("create %d allocations: %s", r.Point.Live, oneLine(err))
			return
		}
		r.Memory = &m
	}

	r.Rows = make([]Row, len(r.Point.Loads))
	for i, l := range r.Point.Loads {
		r.Rows[i].Load = l
	}
	for round := range rounds {
		for i := range r.Rows {
			if row := &r.Rows[i]; row.Failed == "" {
				if err := row.measure(ctx, b); err != nil {
					row.Failed = fmt.Sprintf("round %d: %s", round+1, oneLine(err))
				}
			}
			if ctx.Err() != nil {
				return
			}
		}
	}
}

// measure runs one round of the row's tasks. It records their samples only if all of them succeed.
func (row *Row) measure(ctx context.Context, b Bench) error {
	var got []Sample
	for _, t := range []Task{row.Busy, row.Lone} {
		if t == (Task{}) {
			break // the load has no separate task for latency
		}
		s, err := b.Measure(ctx, t)
		if err != nil {
			return err
		}
		if s.PerSecond <= 0 {
			return message.Errorf(message.Unavailable, "no %s succeeded: %s", t.Work, s.Error)
		}
		got = append(got, s)
	}
	row.Many = append(row.Many, got[0])
	row.Few = append(row.Few, got[1:]...)
	return nil
}

// oneLine formats an error on one line. It may contain several lines of a process's output.
func oneLine(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }

// Failures describes each failure of the point.
func (r *Result) Failures() (all []string) {
	if r.Failed != "" {
		all = append(all, fmt.Sprintf("%s %d: %s", r.Sweep.Name, r.Point.Value, r.Failed))
	}
	for i := range r.Rows {
		if row := &r.Rows[i]; row.Failed != "" {
			all = append(all, fmt.Sprintf("%s %d, %s: %s", r.Sweep.Name, r.Point.Value, row.Name, row.Failed))
		}
	}
	return all
}
