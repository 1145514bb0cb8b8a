package drill

import (
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file checks that companies make progress (DRILL92). The probes have recorded stalls: periods in which a company accepted
// no write. majorityPeriods replays the commands of the run to find when every company had a connected majority, and
// checkProgress reports a stall that overlaps such a period for too long.

// Progress says how long a company with a connected majority accepted no write.
type Progress struct {
	LongestMS int64             `json:"longest_stall_ms"` // stalls of less than half a second count as 0
	Company   message.CompanyID `json:"company,omitempty"`
	LimitMS   int64             `json:"limit_ms"`
}

func (p *Progress) String() string {
	longest := "less than 500ms"
	if p.LongestMS > 0 {
		longest = fmt.Sprintf("%v (company %s)", time.Duration(p.LongestMS)*time.Millisecond, p.Company)
	}
	limit := time.Duration(p.LimitMS) * time.Millisecond
	return fmt.Sprintf("longest stall with a connected majority: %s; the limit is %v", longest, limit)
}

// period is a time interval, relative to the start of the run.
type period struct{ from, to time.Duration }

// tolerates returns how many nodes may be impaired (out, slow or losing messages) while every company is still sure to have a
// connected majority. That is none if a change waits for all owners (AcksAll), or if some nodes are connected only through
// others (Relayed).
func (c Config) tolerates() int {
	if c.AcksAll || c.Relayed {
		return 0
	}
	return (c.Replicas - 1) / 2
}

// majorityPeriods returns the periods before end in which every company certainly had a connected majority. It is conservative: a
// slow or lossy node counts as missing, and a command that ends a fault takes effect only when the next command starts.
func (c Config) majorityPeriods(done []Done, end time.Duration) []period {
	done = slices.DeleteFunc(slices.Clone(done), func(d Done) bool { return d.Err != nil })

	// takesEffect returns when command i counts as having taken effect. A command that ends a fault counts only once it has
	// returned. The player is sequential, so that is certain when the next command begins.
	takesEffect := func(i int) time.Duration {
		if verb := done[i].Command.Verb; verb != "revive" && verb != "resume" && verb != "heal" {
			return done[i].At
		}
		if i+1 < len(done) {
			return done[i+1].At
		}
		return end
	}

	// The set of impaired nodes can change only at these instants.
	instants := []time.Duration{0, end}
	for i, d := range done {
		instants = append(instants, takesEffect(i), d.Until, d.At+d.Command.For)
	}
	slices.Sort(instants)
	instants = slices.DeleteFunc(instants, func(t time.Duration) bool { return t > end })
	instants = slices.Compact(instants)

	// Replay the commands, and keep each interval between two instants in which few enough nodes were impaired. Two records
	// together tell which nodes those are: state has the nodes that are out, and lasting has the faults that state does not
	// count, such as a slow link.
	var periods []period
	var lasting []Done // commands that have taken effect, and whose fault has not ended yet (Done.Until)
	state := newState(c.IDs, c.Next)
	next := 0 // the first command that has not taken effect
	for i, now := range instants[:len(instants)-1] {
		for ; next < len(done) && takesEffect(next) <= now; next++ {
			// A power failure of all nodes lasts until its command returns, whatever its --for says, so only lasting tracks it.
			if d := done[next]; d.Command.Verb != "kill all" {
				state.Do(d.At, d.Command)
			}
			lasting = append(lasting, done[next])
		}
		lasting = slices.DeleteFunc(lasting, func(d Done) bool { return d.Until <= now })
		if impaired(state.Out(now), lasting, c.IDs) > c.tolerates() {
			continue // some company may have had no majority in this interval
		}

		// Extend the previous period if this interval follows it directly.
		if n := len(periods); n > 0 && periods[n-1].to == now {
			periods[n-1].to = instants[i+1]
		} else {
			periods = append(periods, period{now, instants[i+1]})
		}
	}
	return periods
}

// impaired counts the nodes that are out, together with those that a fault in lasting affects. Such a fault may stop its node,
// or slow it down without bound. all lists the cluster's nodes, for a power failure of all of them.
func impaired(out []message.NodeID, lasting []Done, all []message.NodeID) int {
	for _, d := range lasting {
		switch d.Command.Verb {
		case "slow", "drop", "disk slow", "drop replies", "kill":
			out = append(out, d.Command.Nodes[0].Node)
		case "kill all":
			out = append(out, all...)
		}
	}
	slices.Sort(out)
	return len(slices.Compact(out))
}

// checkProgress finds the companies that accepted no write for too long although they had a connected majority (DRILL92). The limit
// includes a call's timeout, because every probe may be waiting for a node that has just failed.
func (c Config) checkProgress(stalls []stall, begin time.Time, majority []period) (*Progress, []history.Finding) {
	limit := c.RecoveryTimeout + c.Timeout
	out := &Progress{LimitMS: limit.Milliseconds()}
	var found []history.Finding
	for _, s := range stalls {
		for _, p := range majority {
			// Intersect the stall with the period. begin converts the stall's times to times since the start of the run.
			from := max(p.from, s.from.Sub(begin))
			to := min(p.to, s.to.Sub(begin))
			if ms := (to - from).Milliseconds(); ms > out.LongestMS {
				out.LongestMS = ms
				out.Company = s.company
			}
			if to-from > limit {
				text := fmt.Sprintf("company %s accepted no writes through any node from %.1f s to %.1f s into the drill, "+
					"although a majority of its owners was connected; the limit is %v",
					s.company, from.Seconds(), to.Seconds(), limit)
				found = append(found, history.Finding{Check: history.Stalled, Text: text})
			}
		}
	}
	return out, history.AtMost(found) // AtMost shortens a long list
}
