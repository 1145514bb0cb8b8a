package pace

import (
	"slices"
	"time"
)

// Times are those of Raft.
type Times struct {
	Tick                time.Duration
	Election, Heartbeat int // ticks
	// Phase shifts the ticks of a node. Followers that tick at the same instants split the vote whenever they draw the same timeout.
	Phase time.Duration
}

// Look is how often resting replicas need a Step. Those that are awake need one each Tick.
func (t Times) Look() time.Duration { return time.Duration(t.Election) * t.Tick / 3 }

// Lull is the time between two lulls.
func (t Times) Lull() time.Duration { return 2 * t.Look() }

// grace is the silence that a resting follower does not count. A leader dies later after its last lull than after its last
// heartbeat, by so much on average (PACE2).
func (t Times) grace() time.Duration { return (t.Lull() - time.Duration(t.Heartbeat)*t.Tick) / 2 }

const (
	askEvery      = 4  // lulls, of which one asks for an answer
	heavyCooldown = 12 // election timeouts. Raft lifts a limit on proposals, and gives back memory, only after ten
)

// Beat is what a heartbeat or a lull says.
type Beat struct{ Leader, Term, Commit uint64 }

// Follower is a replica to which a leader sends heartbeats.
type Follower struct {
	Replica  uint64
	Beat     Beat // the last one
	sent     uint64
	answered bool
}

// Replica is the pace of one replica. Moments are those of a clock that stands still with its process.
type Replica struct {
	times        Times
	ticks        uint64 // given so far
	cooldown     int    // ticks until it may rest
	waiting      int    // requests
	idle         bool
	lastIdleBeat time.Duration // when the last lull was heard

	last         Beat
	sinceLeader  int           // ticks since the leader was heard
	leaderGoneAt time.Duration // from when on the leader counts as gone; 0: it does not

	leads     bool // as the last Step was told
	followers []Follower
	idleBeats int // since it began to rest
}

// New makes the pace of a replica that is awake.
func New(t Times) *Replica {
	r := &Replica{times: t}
	r.Work(0)
	return r
}

// Resting says whether the replica gets no ticks.
func (r *Replica) Resting() bool { return r.idle }

// Ticks is how many ticks it was given.
func (r *Replica) Ticks() uint64 { return r.ticks }

// Work keeps the replica awake. It returns the ticks that a follower has missed; they are given before anything else.
func (r *Replica) Work(now time.Duration) (ticks int) {
	r.cooldown = max(r.cooldown, 2*r.times.Election+r.times.Heartbeat) // PACE3
	return r.wake(now)
}

// Begin is Work for a request, which lasts until End.
func (r *Replica) Begin(now time.Duration) (ticks int) {
	r.waiting++
	return r.Work(now)
}

// End ends a request. A heavy one may have made Raft limit proposals.
func (r *Replica) End(heavy bool) {
	r.waiting--
	if heavy {
		r.cooldown = heavyCooldown * r.times.Election
	}
}

func (r *Replica) wake(now time.Duration) (ticks int) {
	was := r.idle
	if r.idle = false; !was || r.leads {
		return 0
	}
	return r.catchUp(int((now - r.lastIdleBeat - r.times.grace()) / r.times.Tick))
}

// upTo gives the ticks that make a silence so long. They never complete the election timeout: two followers that did so at
// one instant would split the vote.
func (r *Replica) catchUp(silence int) int {
	return r.give(max(0, min(silence, r.times.Election-1)-r.sinceLeader))
}

func (r *Replica) give(ticks int) int {
	r.ticks += uint64(ticks)
	r.sinceLeader += ticks
	return ticks
}

// Heard takes in that Raft gets entries or a snapshot from a leader.
func (r *Replica) Heard() { r.idle, r.sinceLeader, r.leaderGoneAt = false, 0, 0 }

// Heartbeat takes in that Raft gets a heartbeat.
func (r *Replica) Heartbeat(b Beat) {
	r.Heard()
	r.last = b
}

// Lulled takes in a lull. follows says whether Raft has that leader in that term. With beat, Raft is to get a heartbeat in its
// place, which starts the election timeout anew.
func (r *Replica) Lulled(now time.Duration, b Beat, follows bool) (beat, object bool) {
	object = !follows || b != r.last
	beat = object || !r.idle
	r.Heard()
	r.lastIdleBeat, r.idle = now, !object && r.waiting == 0
	return beat, object
}

// Orphaned takes in that the connection to the leader has ended. The follower is bound to it for wait more.
func (r *Replica) Orphaned(now, wait time.Duration) (ticks int) {
	r.leaderGoneAt = now + max(wait, 1)
	return r.Work(now)
}

// Sent takes in a heartbeat that leaves.
func (r *Replica) Sent(to uint64, b Beat) {
	if r.idle {
		return // it was on its way, and says nothing new
	}
	f := r.follower(to)
	if f == nil {
		r.followers = append(r.followers, Follower{Replica: to})
		f = &r.followers[len(r.followers)-1]
	}
	f.Beat, f.sent = b, r.ticks
}

// Answered takes in a follower's answer to a lull.
func (r *Replica) Answered(from uint64) {
	if f := r.follower(from); f != nil {
		f.answered = true
	}
}

func (r *Replica) follower(id uint64) *Follower {
	for i := range r.followers {
		if r.followers[i].Replica == id {
			return &r.followers[i]
		}
	}
	return nil
}

// Due is what a Step wants done.
type Due struct {
	Ticks int
	Lull  []Follower // valid until the next call
	Ask   bool       // they are to answer
}

// Passed says which periods have ended since the last Step. They are the same for all replicas of a node, whose messages therefore
// travel together.
type Passed struct{ Tick, Lull bool }

// Between is what passes from one moment to a later one.
func (t Times) Between(from, to time.Duration) Passed {
	return Passed{Tick: (from+t.Phase)/t.Tick != (to+t.Phase)/t.Tick, Lull: from/t.Lull() != to/t.Lull()}
}

// Step moves the time on.
func (r *Replica) Step(now time.Duration, passed Passed, leads bool) (d Due) {
	if r.idle && (leads != r.leads || !leads && now-r.lastIdleBeat > r.times.Lull()+r.times.Look()/2) {
		d.Ticks = r.Work(now)
	}
	r.leads = leads
	switch {
	case r.idle && leads && passed.Lull:
		return r.idleBeat(now)
	case r.idle || !passed.Tick:
		return d
	case leads && r.cooldown == 0 && r.waiting == 0:
		return r.becomeIdle(now)
	}
	if r.leaderGoneAt != 0 && now >= r.leaderGoneAt && !leads {
		r.leaderGoneAt = 0
		d.Ticks += r.catchUp(r.times.Election)
	}
	r.cooldown = max(0, r.cooldown-1)
	d.Ticks += r.give(1)
	return d
}

// rest begins a leader's rest. Its followers are those that it has sent heartbeats lately. Each of these carried as much of
// the commit index as its follower has, so the greatest is the whole.
func (r *Replica) becomeIdle(now time.Duration) Due {
	r.followers = slices.DeleteFunc(r.followers, func(f Follower) bool { return r.ticks-f.sent > uint64(r.times.Election) })
	var commit uint64
	for _, f := range r.followers {
		commit = max(commit, f.Beat.Commit)
	}
	for i := range r.followers {
		r.followers[i].Beat.Commit = commit
	}
	r.idle, r.idleBeats = true, 0
	return r.idleBeat(now)
}

func (r *Replica) idleBeat(now time.Duration) Due {
	if r.idleBeats++; r.idleBeats%askEvery != 0 {
		return Due{Lull: r.followers}
	}
	answers := 0
	for i := range r.followers {
		if r.followers[i].answered {
			answers++
		}
		r.followers[i].answered = false
	}
	if r.idleBeats > askEvery && 2*answers < len(r.followers) {
		r.Work(now)
	}
	return Due{Lull: r.followers, Ask: true}
}
