package scale

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/compare"
	"dmalloc/internal/core/plural"
)

// Report holds the results of a run.
type Report struct {
	Date    time.Time
	Version string // of dmalloc
	Command string // the command line of the run
	Machine compare.Machine
	Rounds  int
	Length  time.Duration // of a measurement
	Warmup  time.Duration
	Took    time.Duration // the whole run
	Results []Result
}

// medianOf returns the median of one field over the samples, or 0 if there are none.
func medianOf(samples []Sample, number func(*Sample) float64) float64 {
	all := make([]float64, len(samples))
	for i := range samples {
		all[i] = number(&samples[i])
	}
	return compare.Median(all)
}

// Field selectors for medianOf.

func rate(s *Sample) float64     { return s.PerSecond }
func p50(s *Sample) float64      { return s.P50 }
func p99(s *Sample) float64      { return s.P99 }
func cpu(s *Sample) float64      { return s.CPU }
func frames(s *Sample) float64   { return s.Frames }
func perEntry(s *Sample) float64 { return s.PerEntry }

// latencySamples returns the samples from which latency is reported (SCALE3). A row has up to two lists of samples, with one
// sample for each round. Many was measured under full load. Few was measured with one operation in flight, if the load has such
// a task (Lone), and is then the source of the latency.
func (row *Row) latencySamples() []Sample {
	if row.Lone == (Task{}) {
		return row.Many
	}
	return row.Few
}

// notes describes a row's failures for the notes column.
func (row *Row) notes() string {
	errors, first := 0, ""
	for _, s := range slices.Concat(row.Many, row.Few) {
		errors += s.Errors
		first = cmp.Or(first, s.Error)
	}

	var words []string
	if errors > 0 {
		words = append(words, plural.Count(errors, "operation")+" failed: "+first)
	}
	if row.Failed != "" {
		words = append(words, "failed in "+row.Failed)
	}
	return strings.Join(words, "; ")
}

// columns are the columns of a sweep's table that follow the swept value.
var columns = []string{"workload", "ops/s", "range", "p50 µs", "p99 µs", "CPU µs/op", "frames/op", "ops/entry", "notes"}

// cells formats a row, with one cell for each of columns.
func (row *Row) cells() []string {
	if len(row.Many) == 0 {
		return []string{row.Name, "-", "-", "-", "-", "-", "-", "-", row.notes()}
	}

	minRate, maxRate := row.Many[0].PerSecond, row.Many[0].PerSecond
	for _, s := range row.Many {
		minRate = min(minRate, s.PerSecond)
		maxRate = max(maxRate, s.PerSecond)
	}
	entry := "-"
	if n := medianOf(row.Many, perEntry); n > 0 {
		entry = compare.Number(n)
	}

	median := func(samples []Sample, field func(*Sample) float64) string {
		return compare.Number(medianOf(samples, field))
	}
	return []string{
		row.Name,
		median(row.Many, rate),
		compare.Number(minRate) + " … " + compare.Number(maxRate),
		median(row.latencySamples(), p50),
		median(row.latencySamples(), p99),
		median(row.Many, cpu),
		median(row.Many, frames),
		entry,
		row.notes(),
	}
}

// table returns a sweep's table, including its header.
func table(s *Sweep, results []Result) [][]string {
	rows := [][]string{append([]string{s.Axis}, columns...)}
	for _, r := range results {
		value := fmt.Sprint(r.Point.Value)
		if r.Failed != "" {
			rows = append(rows, []string{value, "-", "-", "-", "-", "-", "-", "-", "-", "failed: " + r.Failed})
		}
		for j := range r.Rows {
			rows = append(rows, append([]string{value}, r.Rows[j].cells()...))
		}
	}
	return rows
}

// resourceTable returns a sweep's table of idle costs or memory use, with its title. rows is nil if neither was measured.
func resourceTable(s *Sweep, results []Result) (title string, rows [][]string) {
	for _, r := range results {
		value := fmt.Sprint(r.Point.Value)
		switch {
		case r.Idle != nil:
			if rows == nil {
				title = "Cost of the idle cluster (totals for all nodes, except memory)"
				rows = [][]string{{
					s.Axis,
					"startup (s)",
					"CPU (% of a core)",
					"frames/s",
					"network (KiB/s)",
					"memory per node (MiB)",
					"disk (MiB)",
				}}
			}
			rows = append(rows, []string{
				value,
				compare.Number(r.Start.Seconds()),
				compare.Number(r.Idle.CPU),
				compare.Number(r.Idle.Frames),
				compare.Number(r.Idle.Bytes / (1 << 10)),
				compare.Number(r.Idle.Resident / (1 << 20)),
				compare.Number(r.Idle.Disk / (1 << 20)),
			})
		case r.Memory != nil:
			if rows == nil {
				title = "Memory per allocation on each replica"
				rows = [][]string{{s.Axis, "tables and pages (bytes)", "resident (bytes)"}}
			}
			rows = append(rows, []string{value, compare.Number(r.Memory.Counted), compare.Number(r.Memory.Resident)})
		}
	}
	return title, rows
}

// sweeps calls f with the results of each sweep.
func (r *Report) sweeps(f func(s *Sweep, results []Result)) {
	for i := 0; i < len(r.Results); {
		from := i
		for i < len(r.Results) && r.Results[i].Sweep == r.Results[from].Sweep {
			i++
		}
		f(r.Results[from].Sweep, r.Results[from:i])
	}
}

// Table writes tables for a terminal.
func (r *Report) Table(w io.Writer) error {
	var b strings.Builder
	b.WriteString(r.Machine.Head(r.Version, r.Date, compare.Schedule(r.Rounds, r.Length, r.Warmup)))
	r.sweeps(func(s *Sweep, results []Result) {
		fmt.Fprintf(&b, "\n%s: %s\n%s", s.Name, s.Title, compare.Align(table(s, results)))
		if title, rows := resourceTable(s, results); rows != nil {
			fmt.Fprintf(&b, "\n%s\n%s", title, compare.Align(rows))
		}
	})
	_, err := io.WriteString(w, b.String())
	return err
}

// line is the JSON form of one load at one point.
type line struct {
	Row       string   `json:"row"`
	Value     int      `json:"value"`
	Shape     Shape    `json:"shape"`
	Work      string   `json:"work,omitempty"`
	PerSecond float64  `json:"per_second"`
	P50       float64  `json:"p50_us"`
	P99       float64  `json:"p99_us"`
	CPU       float64  `json:"node_cpu_us"`
	Frames    float64  `json:"frames"`
	PerEntry  float64  `json:"per_entry,omitempty"`
	Many      []Sample `json:"many,omitempty"`
	Few       []Sample `json:"few,omitempty"`
	Failed    string   `json:"failed,omitempty"`
}

// pointLine is the JSON form of the results that apply to a whole point.
type pointLine struct {
	Row    string  `json:"row"`
	Value  int     `json:"value"`
	Shape  Shape   `json:"shape"`
	Start  float64 `json:"start_seconds,omitempty"`
	Idle   *Idle   `json:"rest,omitempty"`
	Memory *Memory `json:"memory_per_allocation,omitempty"`
	Failed string  `json:"failed,omitempty"`
}

// JSON writes one line for the run and the machine, one per point, and one per load of each point.
func (r *Report) JSON(w io.Writer) error {
	var lines []any
	for _, x := range r.Results {
		lines = append(lines, pointLine{
			Row:    x.Sweep.Name,
			Value:  x.Point.Value,
			Shape:  x.Point.Shape,
			Start:  x.Start.Seconds(),
			Idle:   x.Idle,
			Memory: x.Memory,
			Failed: x.Failed,
		})
		for _, row := range x.Rows {
			lines = append(lines, line{
				Row:       x.Sweep.Name,
				Value:     x.Point.Value,
				Shape:     x.Point.Shape,
				Work:      row.Name,
				PerSecond: medianOf(row.Many, rate),
				P50:       medianOf(row.latencySamples(), p50),
				P99:       medianOf(row.latencySamples(), p99),
				CPU:       medianOf(row.Many, cpu),
				Frames:    medianOf(row.Many, frames),
				PerEntry:  medianOf(row.Many, perEntry),
				Many:      row.Many,
				Few:       row.Few,
				Failed:    row.Failed,
			})
		}
	}

	run := map[string]any{
		"date":    r.Date.UTC().Format(time.RFC3339),
		"dmalloc": r.Version,
		"machine": r.Machine,
		"rounds":  r.Rounds,
		"seconds": r.Length.Seconds(),
	}
	return compare.WriteJSON(w, run, lines)
}
