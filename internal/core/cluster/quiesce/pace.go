package quiesce

import (
	"slices"
	"time"
)

// Times holds Raft's timing parameters.
type Times struct {
	Tick                time.Duration
	Election, Heartbeat int // the election timeout and the heartbeat interval, in ticks
	// Phase offsets the ticks of a node. Followers that tick at the same instants split the vote whenever they draw the same
	// timeout.
	Phase time.Duration
	// Textbook turns off quiescence and the shortened timeout after a lost connection (QUIESCE6).
	Textbook bool
}

// IdleStep returns how often the caller must call Replica.Step for an idle replica. One that is awake needs a call every Tick.
func (t Times) IdleStep() time.Duration { return time.Duration(t.Election) * t.Tick / 3 }

// IdleInterval returns the interval between idle heartbeats.
func (t Times) IdleInterval() time.Duration { return 2 * t.IdleStep() }

// grace returns how much of its leader's silence an idle follower does not count when it gets its missed ticks.
//
// A follower counts the silence from the last heartbeat, but the leader dies, on average, half an interval later. Idle
// heartbeats have a longer interval than Raft's, so an idle follower would count more time in which the leader was still alive.
// grace is half the difference of the intervals. Without that time, an idle follower starts an election as soon after the death
// as one that is awake (QUIESCE2).
func (t Times) grace() time.Duration {
	return (t.IdleInterval() - time.Duration(t.Heartbeat)*t.Tick) / 2
}

const (
	askEvery      = 4  // one in this many idle heartbeats requests a reply
	heavyCooldown = 12 // election timeouts to stay awake after a heavy request; Raft needs ten to lift its rate limit and free memory
	freeElections = 3  // elections in a row without a winner before the timeout backs off; a few split votes are normal
	maxDoublings  = 3  // how often the timeout may double when it backs off
)

// Beat is the content of a Raft heartbeat or an idle heartbeat.
type Beat struct{ Leader, Term, Commit uint64 }

// Follower is a replica to which a leader sends heartbeats.
type Follower struct {
	Replica  uint64
	Beat     Beat   // the last Raft heartbeat that was sent to it
	sent     uint64 // the leader's tick count at that heartbeat
	answered bool   // it has replied since the last request for a reply
}

// Replica is the tick schedule of one replica. It does no I/O. Its caller reports events, and then delivers to Raft the ticks
// that the methods return:
//
//	time has passed             Step
//	there is work               Work, or Begin and End around a request
//	a follower's messages       Heard, Heartbeat, IdleHeartbeat, LeaderDisconnected
//	a leader's messages         Sent, Answered
//	a request for votes         Election
//
// A leader goes idle in Step, once cooldown and waiting are both 0. A follower goes idle in IdleHeartbeat.
//
// All times come from a clock that stops while the process is suspended.
type Replica struct {
	times        Times
	ticks        uint64 // total ticks delivered
	cooldown     int    // ticks until a leader may go idle; Work and End raise it, and Step counts it down
	waiting      int    // requests between Begin and End
	idle         bool
	lastIdleBeat time.Duration // when the last idle heartbeat arrived

	// The state of a follower.
	last         Beat          // the last Raft heartbeat that arrived
	sinceLeader  int           // ticks since the last message from the leader
	leaderGoneAt time.Duration // set by LeaderDisconnected: when Step is to treat the leader as gone; 0 for never

	// These slow the ticks down (QUIESCE7): see tickDue.
	stretch   float64 // the factor by which the interval between ticks exceeds Times.Tick; see SetTimeout
	progress  float64 // the fraction of that interval that has passed since the last tick
	elections int     // elections since there last was a leader
	lastTerm  uint64  // the term of the last of those elections

	leads     bool       // as passed to the last Step; the next two fields matter only to a leader
	followers []Follower // Sent adds them, and becomeIdle removes those that have not been sent a heartbeat recently
	idleBeats int        // rounds of idle heartbeats since the leader went idle
}

// New returns the schedule of a replica that is awake.
func New(t Times) *Replica {
	r := &Replica{times: t, stretch: 1}
	r.Work(0)
	return r
}

// Idle reports whether the replica is idle.
func (r *Replica) Idle() bool { return r.idle }

// Ticks returns the total number of ticks delivered.
func (r *Replica) Ticks() uint64 { return r.ticks }

// SetTimeout spaces the ticks so that the election timeout is at least d (QUIESCE7).
func (r *Replica) SetTimeout(d time.Duration) {
	r.stretch = max(1, float64(d)/float64(time.Duration(r.times.Election)*r.times.Tick))
}

// Election records a request for votes that the replica has sent or received. Pre-votes do not count: they fail throughout a
// partition, and the election after it should not wait.
func (r *Replica) Election(term uint64) {
	if term > r.lastTerm && !r.times.Textbook {
		r.lastTerm = term
		r.elections++
	}
}

// tickDue is called once for each Times.Tick, and reports whether Raft is to get a tick now. Raft's ticks are further apart than
// Times.Tick by the factor stretch, and by a backoff that doubles with each failed election.
func (r *Replica) tickDue() bool {
	backoff := 1 << min(max(0, r.elections-freeElections), maxDoublings)
	r.progress += 1 / (r.stretch * float64(backoff))
	if r.progress < 1 {
		return false
	}
	r.progress--
	return true
}

// Work wakes the replica and keeps it awake. It returns the ticks that a follower has missed, which the caller must deliver
// first.
func (r *Replica) Work(now time.Duration) (ticks int) {
	// A leader checks its quorum once in each election timeout, so two of them include a complete check (QUIESCE3).
	r.cooldown = max(r.cooldown, 2*r.times.Election+r.times.Heartbeat)
	return r.wake(now)
}

// Begin is like Work, and keeps the replica awake until the request ends with End.
func (r *Replica) Begin(now time.Duration) (ticks int) {
	r.waiting++
	return r.Work(now)
}

// End ends a request. heavy means that it may have triggered Raft's proposal rate limit.
func (r *Replica) End(heavy bool) {
	r.waiting--
	if heavy {
		r.cooldown = heavyCooldown * r.times.Election
	}
}

// wake ends the idle state, and returns the ticks that a follower has missed since its last idle heartbeat.
func (r *Replica) wake(now time.Duration) (ticks int) {
	wasIdle := r.idle
	r.idle = false
	if !wasIdle || r.leads {
		return 0
	}

	silence := now - r.lastIdleBeat - r.times.grace()
	// Raft's ticks are further apart than Times.Tick by the factor stretch, so fewer of them fit into the silence.
	silentTicks := int(float64(silence/r.times.Tick) / r.stretch)
	return r.catchUp(silentTicks)
}

// catchUp returns the ticks that a follower still needs so that Raft has counted silence ticks since the leader's last message.
// It stops one tick short of the election timeout, because two followers that reached it at the same instant would split the
// vote.
func (r *Replica) catchUp(silence int) int {
	return r.give(max(0, min(silence, r.times.Election-1)-r.sinceLeader))
}

// give counts ticks as delivered, and returns their number.
func (r *Replica) give(ticks int) int {
	r.ticks += uint64(ticks)
	r.sinceLeader += ticks
	return ticks
}

// Heard records that Raft received entries or a snapshot from a leader.
func (r *Replica) Heard() {
	r.idle = false
	r.sinceLeader = 0
	r.leaderGoneAt = 0
	r.elections = 0
}

// Heartbeat records that Raft received a heartbeat.
func (r *Replica) Heartbeat(b Beat) {
	r.Heard()
	r.last = b
}

// IdleHeartbeat processes the idle heartbeat b on a follower. follows says whether Raft has the same leader and term as b.
//
// If the result beat is true, the caller must pass Raft a regular heartbeat, which resets the election timeout. If the result
// object is true, the follower refuses to go idle, and the caller must send the leader an objection (QUIESCE1).
func (r *Replica) IdleHeartbeat(now time.Duration, b Beat, follows bool) (beat, object bool) {
	object = !follows || b != r.last
	beat = object || !r.idle // a follower that stays idle gets no ticks, so its timeout needs no reset
	r.Heard()
	r.lastIdleBeat = now
	r.idle = !object && r.waiting == 0
	return beat, object
}

// LeaderDisconnected records that the connection to the leader has closed, which usually means that its process has died. For
// the time wait, the follower has promised not to vote for another leader. After that, Step skips the fixed part of the election
// timeout (QUIESCE5). LeaderDisconnected returns the missed ticks, as Work does.
func (r *Replica) LeaderDisconnected(now, wait time.Duration) (ticks int) {
	if !r.times.Textbook {
		r.leaderGoneAt = now + max(wait, 1) // never 0, which would mean that the leader is not gone
	}
	return r.Work(now)
}

// Sent records an outgoing Raft heartbeat.
func (r *Replica) Sent(to uint64, b Beat) {
	if r.idle {
		return // it was already in flight, and carries nothing new
	}
	f := r.follower(to)
	if f == nil {
		r.followers = append(r.followers, Follower{Replica: to})
		f = &r.followers[len(r.followers)-1]
	}
	f.Beat = b
	f.sent = r.ticks
}

// Answered records a follower's reply to an idle heartbeat.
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

// Due lists the actions that the caller of Step must take.
type Due struct {
	Ticks          int        // to deliver to Raft
	IdleHeartbeats []Follower // recipients of an idle heartbeat; valid until the next call
	Ask            bool       // they must reply
}

// Passed says which periods have ended since the last Step. All replicas of a node share the periods, so their messages can be
// batched.
type Passed struct{ Tick, IdleInterval bool }

// Between returns the periods that end between two times.
func (t Times) Between(from, to time.Duration) Passed {
	return Passed{
		Tick:         (from+t.Phase)/t.Tick != (to+t.Phase)/t.Tick,
		IdleInterval: from/t.IdleInterval() != to/t.IdleInterval(),
	}
}

// leaderSilent reports whether a follower's next idle heartbeat is overdue. It allows half an IdleStep for delays.
func (r *Replica) leaderSilent(now time.Duration) bool {
	return now-r.lastIdleBeat > r.times.IdleInterval()+r.times.IdleStep()/2
}

// Step advances the time to now, and returns the ticks and idle heartbeats that are due. leads says whether the replica is the
// leader.
func (r *Replica) Step(now time.Duration, passed Passed, leads bool) (d Due) {
	// An idle replica wakes if its role has changed, or if it is a follower whose leader has fallen silent.
	roleChanged := leads != r.leads
	if r.idle && (roleChanged || (!leads && r.leaderSilent(now))) {
		d.Ticks = r.Work(now)
	}
	r.leads = leads
	if leads {
		r.elections = 0
	}

	// The order of the cases matters. An idle leader sends its heartbeats. Everything else happens only when a replica that is
	// awake is due a tick. If that is a leader without work, it goes idle instead of getting the tick.
	switch {
	case r.idle && leads && passed.IdleInterval:
		return r.idleBeat(now)
	case r.idle || !passed.Tick || !r.tickDue():
		return d
	case leads && r.cooldown == 0 && r.waiting == 0 && !r.times.Textbook:
		return r.becomeIdle(now)
	}

	// The tick is delivered. If the leader's connection has closed, the ticks up to the election timeout come with it: QUIESCE5.
	if r.leaderGoneAt != 0 && now >= r.leaderGoneAt && !leads {
		r.leaderGoneAt = 0
		d.Ticks += r.catchUp(r.times.Election)
	}
	r.cooldown = max(0, r.cooldown-1)
	d.Ticks += r.give(1)
	return d
}

// becomeIdle makes a leader idle. Its followers are the replicas to which it has sent a heartbeat within an election timeout.
//
// A Raft heartbeat carries the commit index capped at that follower's log, so the highest one is the leader's own. The idle
// heartbeats carry that index to all followers. One that lags has heard a lower index, and so objects (QUIESCE1).
func (r *Replica) becomeIdle(now time.Duration) Due {
	stale := func(f Follower) bool { return r.ticks-f.sent > uint64(r.times.Election) }
	r.followers = slices.DeleteFunc(r.followers, stale)

	var commit uint64
	for _, f := range r.followers {
		commit = max(commit, f.Beat.Commit)
	}
	for i := range r.followers {
		r.followers[i].Beat.Commit = commit
	}

	r.idle = true
	r.idleBeats = 0
	return r.idleBeat(now)
}

// idleBeat returns the next round of idle heartbeats. Before it requests replies again, it wakes the leader if too few followers
// answered the last request (QUIESCE3).
func (r *Replica) idleBeat(now time.Duration) Due {
	r.idleBeats++
	if r.idleBeats%askEvery != 0 {
		return Due{IdleHeartbeats: r.followers}
	}

	answers := 0
	for i := range r.followers {
		if r.followers[i].answered {
			answers++
		}
		r.followers[i].answered = false
	}
	// With the leader itself, half of the followers are a majority. The first request has no earlier answers to count.
	if r.idleBeats > askEvery && 2*answers < len(r.followers) {
		r.Work(now)
	}
	return Due{IdleHeartbeats: r.followers, Ask: true}
}
