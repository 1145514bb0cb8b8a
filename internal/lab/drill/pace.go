package drill

import "time"

// This file times the faults of a plan, in two separate places:
//
//   - While the plan is generated, pace scales it to Plan.Pace, the mean time from one fault to the next that the user wants.
//     The planner draws gaps and durations from fixed default ranges, and multiplies them by the factors of a pace.
//   - While the plan is played, timetable decides when each step runs if the machine is slower than planned.

const (
	meanGap           = 852500 * time.Microsecond // the mean of planner.gap
	meanFaultTime     = 1800 * time.Millisecond   // the mean of the fault durations that Steps draws
	minPace           = 50 * time.Millisecond
	maxPace           = time.Hour
	typicalReviveTime = 300 * time.Millisecond // how long a node usually needs to catch up
	maxDurationFactor = 15                     // a slow pace lengthens faults by at most this factor
)

// pace holds the factors that scale the default gaps between faults and their durations.
type pace struct {
	gap      float64       // the factor for the time from one fault's start to the next
	duration float64       // the factor for how long a fault lasts
	margin   time.Duration // between the end of a fault and a step that depends on it
	revive   time.Duration // time allowed for a revive before the next fault may rely on the node
}

// pace chooses fault durations short enough to keep Plan.Pace, given that only a minority may be out at once (DRILL2). Without a
// Pace nothing is scaled, and the durations limit how often faults start. rows has the kinds of faults that the plan draws from,
// each repeated by its weight.
func (p Plan) pace(rows []kindSpec) pace {
	if p.Pace == 0 {
		return pace{gap: 1, duration: 1, margin: faultMargin}
	}

	// rows has each kind as often as its weight, so these counts, divided by len(rows), are shares of all faults.
	outages := 0 // kinds that take nodes out
	revives := 0 // kinds that end with a revive
	for _, r := range rows {
		if r.out > 0 || r.exclusive { // it takes nodes out, or must run while no other node is out
			outages++
		}
		if r.revives {
			revives++
		}
	}

	c := pace{
		gap:    float64(p.Pace) / float64(meanGap),
		margin: min(faultMargin, scaleDuration(p.Pace, 1.0/8)),
		revive: min(typicalReviveTime, scaleDuration(p.Pace, 1.0/3)),
	}
	c.duration = min(c.gap, maxDurationFactor) // faults grow and shrink with the gaps
	if outages > 0 {
		// Limit the durations so that outages do not have to wait for each other. One outage starts every
		// Pace*len(rows)/outages on average, and Minority of them may overlap, which gives the time available for each. That
		// time must also cover the margin and, for some kinds, the revive.
		available := float64(p.Pace) * float64(max(1, p.Minority())) * float64(len(rows)) / float64(outages)
		overhead := float64(c.margin) + float64(c.revive)*float64(revives)/float64(outages)
		c.duration = min(c.duration, (0.85*available-overhead)/float64(meanFaultTime)) // leave slack, because durations vary
	}
	return c
}

// scaleDuration multiplies d by a factor. The result is in whole milliseconds, and at least one.
func scaleDuration(d time.Duration, by float64) time.Duration {
	return max(time.Millisecond, time.Duration(float64(d)*by).Truncate(time.Millisecond))
}

// scaleFaultTime scales a default fault duration to this pace.
func (c pace) scaleFaultTime(d time.Duration) time.Duration { return scaleDuration(d, c.duration) }

// scaleGap scales a default gap to this pace.
func (c pace) scaleGap(d time.Duration) time.Duration { return scaleDuration(d, c.gap) }

// next advances g.at, the planner's current time, to the start of the next fault.
//
// The planner also advances g.at when a fault must wait for an earlier one to end. With an explicit Pace, that must not delay
// all later faults. So g.due keeps the schedule as it would be without waiting, and while g.at is past it, the gaps are very
// short.
func (g *planner) next() {
	gap := g.pace.scaleGap(g.gap())
	if g.Pace == 0 {
		g.at += gap
		return
	}
	g.due += gap
	g.at = max(g.at+g.pace.scaleGap(20*time.Millisecond), g.due)
}

// stepTime is when a fault began or ended, in the plan and in reality.
type stepTime struct{ planned, done time.Duration } // planned is relative to timetable.begin, and done is on the run's clock

// timetable schedules the steps of a plan on a machine that may be slower than the plan assumes. For each step, the player calls
// due, waits until that time, runs the step, and calls done.
//
// A late step does not delay the later ones, with two exceptions (DRILL5):
//   - Every fault lasts as long as planned. If a kill runs 2 s late, so does its revive. The field began serves this rule.
//   - No fault starts before those that were planned to end earlier have really ended. Otherwise too many nodes could be out at
//     once (DRILL2, DRILL3). The field ends serves this rule.
type timetable struct {
	begin  time.Duration    // when the plan began, on the run's clock; the player adds the time spent on membership changes
	at     time.Duration    // the current step's planned time, relative to begin
	margin time.Duration    // between the end of a fault and a step that depends on it
	began  map[int]stepTime // when each victim's fault began, by the victim's number
	ends   []stepTime       // when the most recent faults ended, or will end
}

// due advances to step s and returns when to run it, which may be in the past.
func (t *timetable) due(s Step) time.Duration {
	t.at += s.After
	due := t.begin + t.at
	c := s.Command

	// A step that ends a fault is as late as the step that began it.
	if start, ok := t.began[c.victim()]; ok && c.ends() {
		return max(due, start.done+t.at-start.planned) // the actual start, plus the planned duration
	}
	if c.Kind() == "" { // the step starts no fault, so it need not wait for others
		return due
	}

	// A new fault waits for those that were planned to end before it.
	for _, m := range t.ends {
		if m.planned+t.margin <= t.at {
			due = max(due, m.done+t.margin)
		}
	}
	return due
}

// done records that the current step, whose command is c, finished at now.
func (t *timetable) done(c Command, now time.Duration) {
	// Record when a fault ended or will end. That is now if c ends one, or if c returns only when its effect is over (blocks).
	// A fault with --for ends after that duration.
	if c.ends() || c.blocks() {
		t.note(stepTime{t.at, now})
	} else if c.For > 0 {
		t.note(stepTime{t.at + c.For, now + c.For})
	}
	// Record when a victim's fault began. A `disk full` has both records: it expires by --for, and a later step revives its
	// node.
	if v := c.victim(); v != 0 && !c.ends() {
		t.began[v] = stepTime{t.at, now}
	}
}

// note records the end of a fault, and forgets the oldest one if there are too many.
func (t *timetable) note(m stepTime) {
	const maxEnds = 64 // far fewer ends can be pending
	if len(t.ends) == maxEnds {
		t.ends = t.ends[1:]
	}
	t.ends = append(t.ends, m)
}

// victim returns the number of the command's first victim, or 0 if it has none.
func (c Command) victim() int {
	if len(c.Nodes) == 0 {
		return 0
	}
	return c.Nodes[0].Victim
}

// ends reports whether the command ends or continues a fault that an earlier command started.
func (c Command) ends() bool { return c.Verb == "revive" || c.Verb == "resume" || c.Kind() == Corrupt }
