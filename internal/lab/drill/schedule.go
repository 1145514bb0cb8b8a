package drill

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// This file generates a plan: a script of random faults that depends only on its seed and parameters. The planner runs nothing.
// It has a simulated clock (planner.at) and a list of the faults that are ongoing at that time, and Plan.Steps repeats these
// steps:
//
//  1. Draw a duration and a kind of fault.
//  2. Check that the fault fits: together with the ongoing ones, it must not take too many nodes out (down, paused or cut off).
//     If it does not fit, advance the clock and start again.
//  3. Call the kind's method in schedule_kinds.go, which adds the commands, and advance the clock by a random gap.

// Kind is a kind of fault, named as in --faults.
type Kind string

const (
	Kill      Kind = "kill"
	Wipe      Kind = "wipe" // kill a node and revive it without its files
	Pause     Kind = "pause"
	Partition Kind = "partition"
	OneWay    Kind = "oneway" // a partition in one direction
	Slow      Kind = "slow"
	Drop      Kind = "drop"
	DiskFull  Kind = "disk-full"
	DiskSlow  Kind = "disk-slow"
	Corrupt   Kind = "corrupt" // kill a node and flip bits in its files
	Clock     Kind = "clock"
	Lie       Kind = "lie"      // a register replica misbehaves
	Majority  Kind = "majority" // kill enough nodes at once that no majority is left
	Join      Kind = "join"     // add a node
	Leave     Kind = "leave"    // remove a node
	Replace   Kind = "replace"  // keep a node dead until its replicas are reassigned

	Power       Kind = "power"        // one node, or all at once, loses its unsynced data
	DropReplies Kind = "drop-replies" // a node applies changes, but does not reply to clients
	OneWayLong  Kind = "oneway-long"  // a one-way cut between a node and all others, sometimes long enough to reveal a stall
	Machine     Kind = "machine"      // a node and its mapd die or are cut off, usually until their programs lose their locks
	Memory      Kind = "memory"       // flip a bit in the memory of a running node
)

// kindSpec describes how to plan a kind of fault.
type kindSpec struct {
	kind      Kind
	out       int                                      // nodes that it takes out; 0 for Majority, which DRILL2 exempts
	links     bool                                     // needs two nodes
	exclusive bool                                     // allowed only while no other node is out (DRILL3)
	revives   bool                                     // ends with a revive, which takes time
	plan      func(p *planner, duration time.Duration) // adds the fault's commands, and appends it to planner.ongoing
}

func kindSpecs() []kindSpec {
	return []kindSpec{
		{kind: Kill, out: 1, revives: true, plan: (*planner).kill},
		{kind: Wipe, out: 1, exclusive: true, revives: true, plan: (*planner).wipe},
		{kind: Pause, out: 1, plan: (*planner).pause},
		{kind: Partition, out: 1, links: true, plan: (*planner).partition},
		{kind: OneWay, out: 1, links: true, plan: (*planner).oneWay},
		{kind: Slow, links: true, plan: (*planner).slow},
		{kind: Drop, links: true, plan: (*planner).drop},
		{kind: DiskFull, out: 1, revives: true, plan: (*planner).diskFull},
		{kind: DiskSlow, plan: (*planner).diskSlow},
		{kind: Corrupt, out: 1, exclusive: true, revives: true, plan: (*planner).corrupt},
		{kind: Clock, plan: (*planner).clock},
		{kind: Majority, exclusive: true, revives: true, plan: (*planner).majority},
		{kind: Join, plan: (*planner).join},
		{kind: Leave, exclusive: true, plan: (*planner).leave},
		{kind: Replace, out: 1, exclusive: true, revives: true, plan: (*planner).replace},
		{kind: Lie, out: 1, plan: (*planner).lie},
		// New kinds go to the end, so that a seed keeps its plan.
		{kind: Power, out: 1, revives: true, plan: (*planner).power},
		{kind: DropReplies, plan: (*planner).dropReplies},
		{kind: OneWayLong, out: 1, links: true, plan: (*planner).oneWayLong},
		{kind: Machine, out: 1, revives: true, plan: (*planner).machine},
		{kind: Memory, out: 1, plan: (*planner).memory},
	}
}

// Kinds lists all kinds.
func Kinds() []Kind {
	var all []Kind
	for _, r := range kindSpecs() {
		all = append(all, r.kind)
	}
	return all
}

// DefaultKinds returns the faults that any cluster with three owners per company must tolerate without special settings.
func DefaultKinds() []Kind {
	return []Kind{Kill, Pause, Partition, OneWay, Slow, Drop, Power, DropReplies, OneWayLong}
}

const maxWeight = 100 // of a kind in --faults

// ParseKinds parses a list such as "kill,pause,slow" or "kill:3,slow". A kind with weight 3 appears three times in the result, and
// is drawn three times as often.
func ParseKinds(list string) ([]Kind, error) {
	var kinds []Kind
	for _, word := range strings.Split(list, ",") {
		name, number, weighted := strings.Cut(strings.TrimSpace(word), ":")
		k := Kind(name)
		if !slices.Contains(Kinds(), k) {
			return nil, message.Errorf(message.InvalidArgument,
				"unknown fault kind %s; choose from %s", message.Quote(word), kindList(Kinds()))
		}

		weight := 1
		if weighted {
			var err error
			weight, err = strconv.Atoi(number)
			if err != nil || weight < 1 || weight > maxWeight {
				return nil, message.Errorf(message.InvalidArgument,
					"invalid weight in %s: expected 1 to %d, such as kill:3", message.Quote(word), maxWeight)
			}
		}

		if slices.Contains(kinds, k) { // a plain repetition is ignored, but a second weight would be ambiguous
			if weighted {
				return nil, message.Errorf(message.InvalidArgument, "%s is listed twice in %s", k, message.Quote(list))
			}
			continue
		}
		kinds = append(kinds, slices.Repeat([]Kind{k}, weight)...)
	}
	return kinds, nil
}

// kindList formats kinds in the syntax of ParseKinds.
func kindList(kinds []Kind) string {
	var words []string
	for i, k := range kinds {
		if slices.Index(kinds, k) < i {
			continue
		}
		word := string(k)
		if n := weight(kinds, k); n > 1 {
			word += ":" + strconv.Itoa(n)
		}
		words = append(words, word)
	}
	return strings.Join(words, ",")
}

// weight returns how often k appears in kinds.
func weight(kinds []Kind, k Kind) (n int) {
	for _, other := range kinds {
		if other == k {
			n++
		}
	}
	return n
}

// Plan holds the parameters from which Steps generates a script.
type Plan struct {
	Seed      uint64
	Length    time.Duration
	Nodes     int
	Replicas  int // per company or per register, whichever is smaller
	Liars     int // how many replicas of a signed register may lie or be out; 0: registers are not signed
	Companies int // not counting the directory
	// ReplaceAfter is how long a node may be dead before its replicas are reassigned; 0 means never.
	ReplaceAfter time.Duration
	// Kinds lists the kinds to draw from. A kind that appears twice is drawn twice as often.
	Kinds []Kind
	// Pace is the mean time between fault starts; 0 means about 0.85 s, or longer if the faults' durations require it.
	Pace time.Duration
}

const (
	faultMargin   = 250 * time.Millisecond // between a fault's expiry and a step that depends on it
	minFaultTime  = 400 * time.Millisecond // the shortest duration of a fault
	maxFaultTime  = 4 * time.Second
	maxMildFaults = 3 // concurrent faults that take no node out, such as slow links and disks
)

// Minority returns how many nodes may be out at once (DRILL2), assuming that any two may own the same company.
func (p Plan) Minority() int { return (min(p.Nodes, p.Replicas) - 1) / 2 }

// Tolerance returns Plan.Replicas and Plan.Liars for a cluster with the given numbers of replicas per company (owners) and per
// register (keepers). If keepers is 0, only owners counts.
func Tolerance(owners, keepers int, isSigned bool) (replicas, liars int) {
	if isSigned {
		liars = signed.MaxFaulty(keepers)
		keepers = 2*liars + 1 // the size of a majority-based group that tolerates as many failures
	}
	return min(owners, cmp.Or(keepers, owners)), liars
}

// maxFaulty returns how many nodes may be out or lie at once (DRILL2). A lying node still serves its companies.
func (p Plan) maxFaulty() int { return max(p.Minority(), p.Liars) }

// planner generates the steps of a plan. Changing the order of its random draws changes every seed's script.
type planner struct {
	Plan
	rng     *rand.Rand
	pace    pace           // scales the gaps and the durations to Plan.Pace
	at      time.Duration  // the simulated clock: when the fault that is being planned starts
	due     time.Duration  // with a Plan.Pace: where at would be if no fault had had to wait; next lets at catch up with it
	events  []event        // the commands so far, not yet sorted by time
	ongoing []plannedFault // each kind's method appends its fault, and fits removes those that are over
	victims int            // victim numbers used so far
	nodes   int            // cluster size after the steps so far; Plan.Nodes is the size at the start
	longCut time.Duration  // the earliest time for the next long one-way cut
}

// event is a command at a planned time.
type event struct {
	at time.Duration
	c  Command
}

// plannedFault is a fault that has not ended at the planner's current time.
type plannedFault struct {
	ends      time.Duration
	out       int  // how many nodes it takes out, or makes lie
	exclusive bool // no other fault may take a node out meanwhile
	lies      bool // it is of kind Lie
}

// Steps generates the script (DRILL1). Its last step is a heal at the plan's length.
func (p Plan) Steps() ([]Step, error) {
	specs, err := p.specs()
	if err != nil {
		return nil, err
	}

	g := &planner{
		Plan:  p,
		nodes: p.Nodes,
		pace:  p.pace(specs),
		rng:   rand.New(rand.NewPCG(p.Seed, 0x6472696c6c)), // "drill" in ASCII
	}
	// The first fault starts within a second.
	g.at = g.between(200*time.Millisecond, min(time.Second, p.Length/4+200*time.Millisecond))
	g.due = g.at

	var again *kindSpec // a kind that did not fit, and is tried again
	for {
		// Draw the duration, a short one in a quarter of the cases. The plan is complete when not even the shortest fault has
		// time to end.
		duration := g.between(minFaultTime, maxFaultTime)
		if g.rng.IntN(4) == 0 {
			duration = g.between(minFaultTime, 2*minFaultTime)
		}
		duration = min(g.pace.scaleFaultTime(duration), g.timeLeft().Truncate(time.Millisecond))
		if duration < g.pace.scaleFaultTime(minFaultTime) {
			break
		}

		// Draw the kind. The draw is made even if again overrides it.
		spec := specs[g.rng.IntN(len(specs))]
		if again != nil {
			spec = *again
		} else if spec.kind == Power && (g.Minority() == 0 || g.rng.IntN(blackoutOneIn) == 0) {
			spec = blackoutSpec() // the power fails on all nodes
		}
		spec = g.substitute(spec) // Join for an impossible Leave, or the reverse

		// If the fault cannot start now, advance the time and draw again. possible is about the cluster's size and the time that
		// is left, and fits is about the ongoing faults.
		if !g.possible(spec) {
			g.at += g.pace.scaleGap(g.between(10*time.Millisecond, 200*time.Millisecond))
			again = nil
			continue
		}
		if start, fits := g.fits(spec); !fits {
			g.at = max(start, g.at) + g.pace.scaleGap(g.between(10*time.Millisecond, 200*time.Millisecond))
			if p.Pace > 0 {
				again = &spec // keep its turn, or kinds that always fit would exceed their weight
			}
			continue
		}

		again = nil
		spec.plan(g, duration)
		if spec.revives { // the node counts as out until it has had time to catch up
			g.ongoing[len(g.ongoing)-1].ends += g.pace.revive
		}
		g.next() // advances g.at by a random gap
	}

	// Sort the commands, add the final heal, and convert their times to pauses.
	slices.SortStableFunc(g.events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	g.event(p.Length.Truncate(time.Millisecond), Command{Verb: "heal"})

	steps := make([]Step, len(g.events))
	last := time.Duration(0)
	for i, e := range g.events {
		steps[i] = Step{After: e.at - last, Command: e.c}
		last = e.at
	}
	return steps, nil
}

// timeLeft returns the longest duration that a fault which starts now may have.
func (g *planner) timeLeft() time.Duration { return g.Length - g.at - 2*g.pace.margin }

// specs returns the plan's kinds, each repeated by its weight, or an error if the plan is invalid for the cluster.
func (p Plan) specs() ([]kindSpec, error) {
	switch {
	case p.Nodes < 1 || p.Nodes > message.MaxNodes:
		return nil, message.Errorf(message.InvalidArgument,
			"invalid number of nodes %d for a drill: expected 1 to %d", p.Nodes, message.MaxNodes)
	case p.Length < time.Second:
		return nil, message.Errorf(message.InvalidArgument, "a drill of %v is too short; the minimum is 1s", p.Length)
	case p.Pace != 0 && (p.Pace < minPace || p.Pace > maxPace):
		return nil, message.Errorf(message.InvalidArgument, "invalid pace %v: expected %v to %v", p.Pace, minPace, maxPace)
	case len(p.Kinds) == 0:
		return nil, message.Errorf(message.InvalidArgument, "no fault kinds specified; choose from %s", kindList(Kinds()))
	}

	var specs []kindSpec
	for _, r := range kindSpecs() {
		n := weight(p.Kinds, r.kind)
		if n == 0 {
			continue
		}
		if r.links && p.Nodes < 2 {
			return nil, message.Errorf(message.InvalidArgument, "%s requires at least two nodes; remove it from --faults", r.kind)
		}

		// Two kinds are allowed even on a cluster that tolerates no failure: Power, which then hits all nodes, and Lie if signed
		// registers tolerate liars.
		exempt := r.kind == Power || (r.kind == Lie && p.Liars != 0)
		if r.out > p.Minority() && !exempt {
			return nil, message.Errorf(message.InvalidArgument,
				"%s would break a majority: the cluster cannot tolerate the loss of a node (nodes: %d, replicas: %d); "+
					"use more replicas, or the fault kind majority to test this deliberately",
				r.kind, p.Nodes, p.Replicas)
		}
		if err := p.checkMembershipKind(r.kind); err != nil {
			return nil, err
		}
		specs = append(specs, slices.Repeat([]kindSpec{r}, n)...)
	}

	if len(specs) != len(p.Kinds) {
		return nil, message.Errorf(message.InvalidArgument,
			"%s contains an unknown fault kind; choose from %s", message.Quote(kindList(p.Kinds)), kindList(Kinds()))
	}
	return specs, nil
}

// fits reports whether the fault may start now and, if not, when to try again. It first forgets the faults that are over.
func (g *planner) fits(spec kindSpec) (start time.Duration, fits bool) {
	g.ongoing = slices.DeleteFunc(g.ongoing, func(f plannedFault) bool { return f.ends+g.pace.margin <= g.at })

	var (
		out   int // nodes that are out or lying
		lying int
		mild  int           // faults that take no node out
		next  time.Duration // when the first ongoing fault is over
	)
	for _, f := range g.ongoing {
		out += f.out
		if f.lies {
			lying++
		}
		if f.out == 0 {
			mild++
		}

		over := f.ends + g.pace.margin
		if next == 0 || over < next {
			next = over
		}
		if f.exclusive && (spec.out > 0 || spec.exclusive) {
			return over, false
		}
	}

	// There are four reasons to wait. A lying node counts toward maxFaulty, but not against a company's majority, because it
	// still serves its companies.
	notAlone := spec.exclusive && len(g.ongoing) > mild // some ongoing fault takes a node out
	tooManyFaulty := spec.out > 0 && out+spec.out > g.maxFaulty()
	breaksMajority := spec.out > 0 && spec.kind != Lie && out-lying+spec.out > g.Minority()
	tooManyMild := spec.out == 0 && !spec.exclusive && mild >= maxMildFaults
	if notAlone || tooManyFaulty || breaksMajority || tooManyMild {
		return next, false
	}
	return 0, true
}

// gap returns a random time between faults: usually up to two seconds, sometimes very short.
func (g *planner) gap() time.Duration {
	if g.rng.IntN(4) == 0 {
		return g.between(20*time.Millisecond, 200*time.Millisecond)
	}
	return g.between(200*time.Millisecond, 2*time.Second)
}

// between returns a random duration from low to high, in whole milliseconds.
func (g *planner) between(low, high time.Duration) time.Duration {
	choices := int64(high-low)/int64(time.Millisecond) + 1
	return low.Truncate(time.Millisecond) + time.Duration(g.rng.Int64N(choices))*time.Millisecond
}

func (g *planner) event(at time.Duration, c Command) { g.events = append(g.events, event{at, c}) }

// markOngoing records a fault that starts now and takes out the given number of nodes for duration. If alone is set, no other
// fault may take a node out meanwhile.
func (g *planner) markOngoing(duration time.Duration, out int, alone bool) {
	g.ongoing = append(g.ongoing, plannedFault{ends: g.at + duration, out: out, exclusive: alone})
}

// victim returns a new victim, which is resolved when the fault is injected. Of 20 victims, 11 are the leader of a random
// company, 6 are one of its followers, and 3 are any node.
func (g *planner) victim() NodeRef {
	g.victims++
	w := NodeRef{Victim: g.victims, Role: Any}
	if g.Companies > 0 {
		w.Company = message.CompanyID(1 + g.rng.IntN(g.Companies))
		switch d := g.rng.IntN(20); {
		case d < 11:
			w.Role = Leader
		case d < 17:
			w.Role = Backup
		}
	}
	if w.Role == Any {
		w.Company = 0
	}
	return w
}

// link returns the two ends of a link as victims. The second is usually a follower in the company of the first.
func (g *planner) link() []NodeRef {
	a := g.victim()
	g.victims++
	b := NodeRef{Victim: g.victims, Role: Any}
	if a.Role != Any {
		b.Role = Backup
		b.Company = a.Company
	}
	return []NodeRef{a, b}
}

// sameVictim returns a reference to w for a later command.
func sameVictim(w NodeRef) NodeRef { return NodeRef{Victim: w.Victim} }
