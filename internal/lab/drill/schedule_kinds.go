package drill

import (
	"time"

	"dmalloc/internal/core/faults"
)

// This file adds each kind of fault to a plan. Most of its methods get a random duration from Plan.Steps. They use these parts
// of the planner g:
//
//	g.at                                      the plan's current time, at which the fault starts
//	g.event(time, command)                    schedules a command
//	g.victim(), g.link()                      return a new placeholder for a node, or two for the ends of a link
//	sameVictim(v)                             refers to the same node again, in a later command
//	g.markOngoing(duration, out, exclusive)   records the fault, so that later ones respect it. out is the number of nodes that
//	                                          it takes out, and exclusive forbids any other node to be out meanwhile

// timed adds a fault that expires after c.For, and takes out the given number of nodes until then.
func (g *planner) timed(c Command, out int) {
	g.event(g.at, c)
	g.markOngoing(c.For, out, false)
}

// outage takes a victim out with one command, and brings it back with another after duration. If exclusive is set, no other node
// may be out meanwhile, which the faults that destroy a node's files require (DRILL3).
func (g *planner) outage(v NodeRef, start, end Command, duration time.Duration, exclusive bool) {
	start.Nodes = []NodeRef{v}
	end.Nodes = []NodeRef{sameVictim(v)}
	g.event(g.at, start)
	g.event(g.at+duration, end)
	g.markOngoing(duration, 1, exclusive)
}

// There is one method per kind of fault. Each adds the fault's commands and records when it ends.

func (g *planner) kill(duration time.Duration) {
	g.outage(g.victim(), Command{Verb: "kill"}, Command{Verb: "revive"}, duration, false)
}

func (g *planner) wipe(duration time.Duration) {
	g.outage(g.victim(), Command{Verb: "kill"}, Command{Verb: "revive", Wipe: true}, duration, true)
}

// corrupt kills a node, and damages its files halfway through the outage.
func (g *planner) corrupt(duration time.Duration) {
	v := g.victim()
	g.outage(v, Command{Verb: "kill"}, Command{Verb: "revive"}, duration, true)
	g.event(g.at+(duration/2).Truncate(time.Millisecond), Command{Verb: "corrupt", Nodes: []NodeRef{sameVictim(v)}})
}

// memory flips a bit in a running node. The node counts as out for the duration, in which the clients are likely to meet the
// damage, and its replica is then reloaded.
func (g *planner) memory(duration time.Duration) {
	v := g.victim()
	if v.Role == Any && g.Companies > 0 { // only an owner is certain to have data
		v.Role = Leader
		v.Company = 1
	}
	seed := 1 + g.rng.Uint64N(1<<32)
	g.event(g.at, Command{Verb: "corrupt", Nodes: []NodeRef{v}, Memory: true, Seed: seed})
	g.markOngoing(duration, 1, false)
}

func (g *planner) pause(duration time.Duration) {
	g.outage(g.victim(), Command{Verb: "pause"}, Command{Verb: "resume"}, duration, false)
}

// partition separates one node from the rest.
func (g *planner) partition(duration time.Duration) {
	g.timed(Command{Verb: "partition", Groups: [][]NodeRef{{g.victim()}}, Rest: true, For: duration}, 1)
}

// oneWay cuts the traffic from one node to another or, half of the time, to all others.
func (g *planner) oneWay(duration time.Duration) {
	l := g.link()
	c := Command{Verb: "partition", Groups: [][]NodeRef{{l[0]}, {l[1]}}, OneWay: true, For: duration}
	if g.rng.IntN(2) == 0 {
		c.Groups = c.Groups[:1]
		c.Rest = true
	}
	g.timed(c, 1)
}

func (g *planner) slow(duration time.Duration) {
	late := g.between(5*time.Millisecond, 200*time.Millisecond)
	g.timed(Command{Verb: "slow", Nodes: g.link(), Amount: late, For: duration}, 0)
}

// drop makes a link lose 5% to 50% of its messages.
func (g *planner) drop(duration time.Duration) {
	g.timed(Command{Verb: "drop", Nodes: g.link(), Lose: 5 + g.rng.IntN(46), For: duration}, 0)
}

// diskFull ends with a revive, because a node may stop when its disk is full. The revive comes a little after the disk has space
// again.
func (g *planner) diskFull(duration time.Duration) {
	spare := g.pace.margin // from the end of the fault to the revive
	// The disk is full for the rest of the duration, but for at least half of the shortest fault.
	full := max(duration-spare, g.pace.scaleFaultTime(minFaultTime)/2).Truncate(time.Millisecond)
	g.outage(g.victim(), Command{Verb: "disk full", For: full}, Command{Verb: "revive"}, full+spare, false)
}

func (g *planner) diskSlow(duration time.Duration) {
	late := g.between(20*time.Millisecond, 300*time.Millisecond)
	g.timed(Command{Verb: "disk slow", Nodes: []NodeRef{g.victim()}, Amount: late, For: duration}, 0)
}

func (g *planner) clock(duration time.Duration) {
	shift := g.between(500*time.Millisecond, 5*time.Second)
	if g.rng.IntN(2) == 0 {
		shift = -shift
	}
	g.timed(Command{Verb: "clock", Nodes: []NodeRef{g.victim()}, Amount: shift, For: duration}, 0)
}

// lie makes a register replica misbehave in a random mode. The node counts as out for registers, but still serves its companies.
func (g *planner) lie(duration time.Duration) {
	all := faults.Lies()
	g.event(g.at, Command{Verb: "lie", Nodes: []NodeRef{g.victim()}, Lie: all[g.rng.IntN(len(all))], For: duration})
	g.ongoing = append(g.ongoing, plannedFault{ends: g.at + duration, out: 1, lies: true})
}

// majority kills the smallest majority, which is one node more than a minority. It spares the others, so that the first revived
// node has a peer to catch up from.
func (g *planner) majority(duration time.Duration) {
	for range g.Minority() + 1 {
		v := g.victim()
		g.event(g.at, Command{Verb: "kill", Nodes: []NodeRef{v}})
		g.event(g.at+duration, Command{Verb: "revive", Nodes: []NodeRef{sameVictim(v)}})
	}
	g.markOngoing(duration, g.Minority()+1, true)
}

func (g *planner) power(duration time.Duration) {
	g.outage(g.victim(), Command{Verb: "kill", Power: true}, Command{Verb: "revive"}, duration, false)
}

// One in blackoutOneIn power failures hits all nodes. Only those reveal a missing sync, because after any other the remaining
// owners still have the data.
const blackoutOneIn = 4

// blackoutSpec returns the variant of Power that hits all nodes.
func blackoutSpec() kindSpec {
	return kindSpec{kind: Power, exclusive: true, revives: true, plan: (*planner).blackout}
}

// blackout leaves most of its time for the restart: nothing happens while all nodes are off.
func (g *planner) blackout(duration time.Duration) {
	g.event(g.at, Command{Verb: "kill all", Power: true, For: scaleDuration(duration, 0.25)})
	g.markOngoing(duration, g.nodes, true)
}

// dropReplies drops 10% to 70% of a node's replies. It lets the rest through, so that a client that retries eventually gets one.
func (g *planner) dropReplies(duration time.Duration) {
	g.timed(Command{Verb: "drop replies", Nodes: []NodeRef{g.victim()}, Lose: 10 + g.rng.IntN(61), For: duration}, 0)
}

const (
	maxLongCut   = 20 * time.Second // longer than a connected majority may go without progress
	longCutShare = 6                // long cuts take at most 1/longCutShare of a plan
)

// oneWayLong cuts one direction of the traffic between a node and all others. Usually that is the incoming traffic: the node
// keeps sending, so it looks alive to the others. The cut is made long only if the last long one was long enough ago.
func (g *planner) oneWayLong(duration time.Duration) {
	if g.at >= g.longCut { // the earliest time for the next long cut
		long := min(maxLongCut, g.Length/longCutShare, g.timeLeft()).Truncate(time.Millisecond)
		duration = max(duration, long)
		g.longCut = g.at + longCutShare*maxLongCut
	}

	g.timed(Command{
		Verb:   "partition",
		Groups: [][]NodeRef{{g.victim()}},
		Rest:   true,              // the other side is all other nodes
		Inward: g.rng.IntN(4) > 0, // the cut is from them to the victim
		OneWay: true,
		For:    duration,
	}, 1)
}

// Other nodes take over the locks of a failed machine after lockTakeover.
const (
	lockTakeover  = 8 * time.Second
	machineOutage = lockTakeover + 3*time.Second
)

// machine kills, pauses or isolates a machine, which is a node with its mapd. One time in four, the outage keeps its short
// duration, so the machine returns before its programs have lost their locks.
func (g *planner) machine(duration time.Duration) {
	if g.rng.IntN(4) > 0 {
		duration = max(duration, min(machineOutage, g.timeLeft()).Truncate(time.Millisecond))
	}
	if g.rng.IntN(3) == 0 {
		g.partition(duration)
		return
	}

	v := g.victim()
	start, end := "kill", "revive"
	if g.rng.IntN(2) == 1 {
		start, end = "pause", "resume"
	}
	g.outage(v, Command{Verb: start, Machine: true}, Command{Verb: end}, duration, false)
}
