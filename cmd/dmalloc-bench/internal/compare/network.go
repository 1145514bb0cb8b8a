package compare

import (
	"fmt"
	"slices"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/delay"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/internal/core/plural"
)

// Network is the group of the rows that run with TLS, and with added round-trip and sync times.
const Network = "network"

// NetworkRows returns the table puts and gets for each round-trip time.
func NetworkRows(roundTrips []time.Duration, sync time.Duration) (rows []Row) {
	distinct := slices.Compact(slices.Sorted(slices.Values(roundTrips)))
	for _, trip := range distinct {
		// row compares a workload on standalone dmalloc nodes with one on etcd. Each client has one operation of 16 bytes (word)
		// in flight.
		row := func(verb, ourWork, theirWork string, clients int) Row {
			name := fmt.Sprintf("%s-%v-%d", verb, trip, clients)
			text := fmt.Sprintf("table %ss with TLS, %v round trip, %s", verb, trip, plural.Count(clients, "client"))
			connections := min(clients, 8)
			ours := newTask(peer.HeapNodes, ourWork, word, connections, clients)
			theirs := newTask(peer.Etcd, theirWork, word, connections, clients)

			r := newRow(name, text, "etcd "+verb, PerSecond, 1, ours, theirs) // the target is at least etcd's rate
			r.Group = Network
			r.Conditions = delay.Conditions{RoundTrip: trip, Sync: sync}
			return r
		}

		var gets []Row
		for _, clients := range []int{1, 16, 256} {
			rows = append(rows, row("put", peer.TablePut, "write", clients))
			gets = append(gets, row("get", peer.TableGet, "read", clients))
		}

		// Add a row that compares latencies, with clients that pause at random. Clients that never pause can fall into step with
		// the log's entries, which hides how long a write has to wait for an entry that is already being replicated.
		random := row("put", peer.TablePut, "write", 150)
		random.Name = fmt.Sprintf("put-%v-random", trip)
		random.Work += " at random times"
		random.Unit = Microseconds
		random.UpperBound = true // the target is now at most etcd's latency
		random.Ours.Pause = time.Second
		random.Theirs.Pause = time.Second

		rows = append(rows, random)
		rows = append(rows, gets...)
	}
	return rows
}

// Writes reports whether a task of NetworkRows measures puts.
func (t Task) Writes() bool { return t.Work == peer.TablePut || t.Work == "write" }

// networkTable returns a header and the results of NetworkRows, or nil if the report has none.
func (r *Report) networkTable() (rows [][]string) {
	for _, o := range r.Outcomes {
		if o.Group == Network {
			row := []string{"`" + o.Name + "`"}
			row = append(row, o.networkCells(o.Us)...)
			row = append(row, o.networkCells(o.Them)...)
			row = append(row, o.ratioText(), o.measuredText())
			rows = append(rows, row)
		}
	}
	if rows == nil {
		return nil
	}
	return slices.Insert(rows, 0, []string{"benchmark", "dmalloc: ops/s (of ideal)", "median ms (round trips)",
		"etcd: ops/s (of ideal)", "median ms (round trips)", "ratio (range)", "measured round trip/sync, ms"})
}

// networkCells formats the rate and the median latency of one side. samples is o.Us for dmalloc, or o.Them for etcd.
func (o *Outcome) networkCells(samples []Sample) []string {
	if len(samples) == 0 {
		return []string{"-", "-"}
	}

	rate := "-" // in the latency rows, the clients' pauses determine the rate
	if o.Unit == PerSecond {
		rate = grouped(medianOf(samples))
		if o.Ours.Writes() {
			// Ideally, each put takes one round trip and one sync.
			ideal := float64(o.Ours.InFlight) / (o.Conditions.RoundTrip + o.Conditions.Sync).Seconds()
			rate += fmt.Sprintf(" (%.0f%%)", 100*medianOf(samples)/ideal)
		}
	}

	latency := medianBy(samples, func(s Sample) float64 { return s.P50 / 1e3 }) // in milliseconds
	roundTrips := latency / milliseconds(o.Conditions.RoundTrip)
	return []string{rate, fmt.Sprintf("%s (%.2f)", Number(latency), roundTrips)}
}

// measuredText formats the round-trip and sync times that were really measured with the delays in place.
func (o *Outcome) measuredText() string {
	both := slices.Concat(o.Us, o.Them)
	if len(both) == 0 {
		return "-"
	}
	roundTrip := medianBy(both, func(s Sample) float64 { return milliseconds(s.Measured.RoundTrip) })
	sync := medianBy(both, func(s Sample) float64 { return milliseconds(s.Measured.Sync) })
	return fmt.Sprintf("%.1f/%.1f", roundTrip, sync)
}

func milliseconds(d time.Duration) float64 { return 1e3 * d.Seconds() }
