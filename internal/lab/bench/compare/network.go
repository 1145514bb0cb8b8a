package compare

import (
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/lab/bench/delay"
	"dmalloc/internal/lab/bench/peer"
)

// Network is the group of the rows that run with TLS, and with added round-trip and sync times.
const Network = "network"

// NetworkRows returns the table puts and gets for each round-trip time.
func NetworkRows(roundTrips []time.Duration, sync time.Duration) (rows []Row) {
	for _, trip := range slices.Compact(slices.Sorted(slices.Values(roundTrips))) {
		row := func(verb, ours, theirs string, clients int) Row {
			connections := min(clients, 8)
			r := newRow(fmt.Sprintf("%s-%v-%d", verb, trip, clients), fmt.Sprintf("table %ss with TLS, %v round trip, %s", verb, trip, Plural(clients, "client")),
				"etcd "+verb, PerSecond, 1, newTask(peer.HeapNodes, ours, word, connections, clients), newTask(peer.Etcd, theirs, word, connections, clients))
			r.Group, r.Conditions = Network, delay.Conditions{RoundTrip: trip, Sync: sync}
			return r
		}
		var gets []Row
		for _, clients := range []int{1, 16, 256} {
			rows = append(rows, row("put", peer.TablePut, "write", clients))
			gets = append(gets, row("get", peer.TableGet, "read", clients))
		}
		// Clients that never pause can fall into step, which hides how long a write waits for the entry in flight.
		random := row("put", peer.TablePut, "write", 150)
		random.Name, random.Work = fmt.Sprintf("put-%v-random", trip), random.Work+" at random times"
		random.Unit, random.UpperBound = Microseconds, true
		random.Ours.Pause, random.Theirs.Pause = time.Second, time.Second
		rows = append(append(rows, random), gets...)
	}
	return rows
}

// Writes reports whether a task of NetworkRows measures puts.
func (t Task) Writes() bool { return t.Work == peer.TablePut || t.Work == "write" }

// networkTable returns a header and the results of NetworkRows, or nil if the report has none.
func (r *Report) networkTable() (rows [][]string) {
	for _, o := range r.Outcomes {
		if o.Group == Network {
			rows = append(rows, slices.Concat([]string{"`" + o.Name + "`"}, o.networkCells(o.Us), o.networkCells(o.Them), []string{o.ratioText(), o.measuredText()}))
		}
	}
	if rows == nil {
		return nil
	}
	return slices.Insert(rows, 0, []string{"benchmark", "dmalloc: ops/s (of ideal)", "median ms (round trips)",
		"etcd: ops/s (of ideal)", "median ms (round trips)", "ratio (range)", "measured round trip/sync, ms"})
}

// networkCells formats one side's rate and median latency.
func (o *Outcome) networkCells(samples []Sample) []string {
	if len(samples) == 0 {
		return []string{"-", "-"}
	}
	rate := "-" // the clients set it
	if o.Unit == PerSecond {
		if rate = grouped(medianOf(samples)); o.Ours.Writes() {
			ideal := float64(o.Ours.InFlight) / (o.Conditions.RoundTrip + o.Conditions.Sync).Seconds()
			rate += fmt.Sprintf(" (%.0f%%)", 100*medianOf(samples)/ideal)
		}
	}
	latency := medianBy(samples, func(s Sample) float64 { return s.P50 / 1e3 })
	return []string{rate, fmt.Sprintf("%s (%.2f)", Number(latency), latency/milliseconds(o.Conditions.RoundTrip))}
}

// measuredText formats the conditions that the probes measured.
func (o *Outcome) measuredText() string {
	both := slices.Concat(o.Us, o.Them)
	if len(both) == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f/%.1f", medianBy(both, func(s Sample) float64 { return milliseconds(s.Measured.RoundTrip) }),
		medianBy(both, func(s Sample) float64 { return milliseconds(s.Measured.Sync) }))
}

func milliseconds(d time.Duration) float64 { return 1e3 * d.Seconds() }
