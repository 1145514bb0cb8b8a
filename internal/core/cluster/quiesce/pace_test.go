package quiesce

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

var usual = Times{Tick: 30 * time.Millisecond, Election: 10, Heartbeat: 2}

// driven is a replica with a simulated node timer.
type driven struct {
	*Replica
	leads bool
	now   time.Duration
	given int // ticks
}

// step advances to the timer's next expiry.
func (d *driven) step() Due {
	period := usual.Tick
	if d.Idle() {
		period = usual.IdleStep()
	}
	before := d.now
	d.now += period - d.now%period
	due := d.Step(d.now, usual.Between(before, d.now), d.leads)
	d.given += due.Ticks
	return due
}

// leader returns a leader that has just gone idle, with followers at the given commit indexes.
func leader(t *testing.T, commits ...uint64) (*driven, Due) {
	t.Helper()
	d := &driven{Replica: New(usual), leads: true}
	for range 100 {
		due := d.step()
		if d.Idle() {
			return d, due
		}
		for i, commit := range commits {
			d.Sent(uint64(i+2), Beat{1, 7, commit})
		}
	}
	t.Fatal("the leader does not go idle")
	return nil, Due{}
}

// QUIESCE3: Raft checks the quorum once per election timeout, for the period since the last check. Two timeouts contain one full
// period.
func TestLeaderIdlesAfterAFullQuorumCheck(t *testing.T) {
	d, due := leader(t, 40, 38)
	if d.given < 2*usual.Election || d.given > 3*usual.Election {
		t.Errorf("it goes idle after %d ticks", d.given)
	}
	if len(due.IdleHeartbeats) != 2 || due.IdleHeartbeats[0].Beat != (Beat{1, 7, 40}) || due.IdleHeartbeats[1].Beat != (Beat{1, 7, 40}) {
		t.Errorf("its first idle heartbeats are %+v", due.IdleHeartbeats)
	}
}

func TestIdleLeaderSendsOnlyIdleHeartbeats(t *testing.T) {
	for _, c := range []struct {
		followers, answering int
		idle                 bool
	}{{0, 0, true}, {1, 1, true}, {1, 0, false}, {2, 1, true}, {2, 0, false}, {4, 2, true}, {4, 1, false}} {
		d, _ := leader(t, make([]uint64, c.followers)...)
		begin, last, given := d.now, d.now, d.given
		for d.now < time.Minute && d.Idle() {
			due := d.step()
			if c.followers == 0 || len(due.IdleHeartbeats) > 0 {
				last = d.now
			}
			if d.now-last >= usual.IdleInterval() {
				t.Fatalf("%+v: no idle heartbeat from %v to %v", c, last, d.now)
			}
			for i := 0; due.Ask && i < c.answering; i++ {
				d.Answered(due.IdleHeartbeats[i].Replica)
			}
		}
		if d.Idle() != c.idle || d.given != given || !c.idle && d.now-begin > 2*askEvery*usual.IdleInterval() {
			t.Errorf("%+v: after %v it is idle: %v, with %d ticks", c, d.now-begin, d.Idle(), d.given-given)
		}
	}
}

func TestFormerFollowerGetsNoIdleHeartbeats(t *testing.T) {
	d := &driven{Replica: New(usual), leads: true}
	d.Sent(9, Beat{1, 7, 3})
	for {
		d.Sent(2, Beat{1, 7, 5})
		if due := d.step(); d.Idle() {
			if len(due.IdleHeartbeats) != 1 || due.IdleHeartbeats[0].Replica != 2 {
				t.Errorf("idle heartbeats go to %+v", due.IdleHeartbeats)
			}
			return
		}
	}
}

// QUIESCE4.
func TestRequestsKeepAReplicaAwake(t *testing.T) {
	d, _ := leader(t, 1, 1)
	d.Begin(d.now)
	for d.now < time.Minute {
		if d.step(); d.Idle() {
			t.Fatal("a leader is idle with a pending request")
		}
	}
	d.End(true)
	for given := d.given; !d.Idle(); d.step() {
		if d.given-given > 20*usual.Election {
			t.Fatal("it never goes idle again")
		}
	}
	if d.now < time.Minute+11*time.Duration(usual.Election)*usual.Tick {
		t.Errorf("after heavy work it goes idle at %v", d.now)
	}

	f, b := New(usual), Beat{1, 7, 5}
	f.Heartbeat(b)
	f.Begin(0)
	if beat, object := f.IdleHeartbeat(0, b, true); !beat || object || f.Idle() {
		t.Errorf("a follower with a request: beat %v, object %v, idle %v", beat, object, f.Idle())
	}
}

// QUIESCE1.
func TestFollowerIdlesOnlyWithTheWholeLog(t *testing.T) {
	heard := Beat{1, 7, 5}
	for _, c := range []struct {
		heartbeat     Beat
		follows, idle bool
	}{{heard, true, true}, {heard, false, false}, {Beat{1, 7, 6}, true, false}, {Beat{1, 8, 5}, true, false}, {Beat{2, 7, 5}, true, false}} {
		r := New(usual)
		r.Heartbeat(heard)
		if beat, object := r.IdleHeartbeat(0, c.heartbeat, c.follows); !beat || object == c.idle || r.Idle() != c.idle {
			t.Errorf("%+v: beat %v, object %v, idle %v", c, beat, object, r.Idle())
		}
		if beat, _ := r.IdleHeartbeat(usual.IdleInterval(), c.heartbeat, c.follows); beat == c.idle {
			t.Errorf("%+v: the second idle heartbeat reaches Raft: %v", c, beat)
		}
	}
}

// idleFollower returns a follower whose last idle heartbeat arrived at the given time.
func idleFollower(at time.Duration) *driven {
	d, b := &driven{Replica: New(usual), now: at}, Beat{1, 7, 5}
	d.Heartbeat(b)
	d.IdleHeartbeat(at, b, true)
	return d
}

// timeToElection returns when the follower has received timeout ticks.
func (d *driven) timeToElection(timeout int) time.Duration {
	for d.given < timeout {
		d.step()
	}
	return d.now
}

func TestTimelyIdleHeartbeatsGiveNoTicks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sent := time.Duration(rapid.Int64Range(0, int64(time.Second)).Draw(t, "first"))
		d := idleFollower(sent)
		for range 20 {
			sent += usual.IdleInterval()
			comes := sent + time.Duration(rapid.Int64Range(0, int64(usual.IdleStep()/2)).Draw(t, "late"))
			for (d.now/usual.IdleStep()+1)*usual.IdleStep() < comes {
				d.step()
			}
			d.IdleHeartbeat(comes, Beat{1, 7, 5}, true)
		}
		if d.given > 0 {
			t.Fatalf("it got %d ticks", d.given)
		}
	})
}

// QUIESCE2: over all phases of the follower's timer and all of Raft's random timeouts.
func TestIdlingDoesNotDelayElections(t *testing.T) {
	var rested, awake, n time.Duration
	for at := time.Second; at < 2*time.Second; at += 7 * time.Millisecond {
		for timeout := usual.Election; timeout < 2*usual.Election; timeout++ {
			silence := idleFollower(at).timeToElection(timeout) - at
			if silence < time.Duration(usual.Election-1)*usual.Tick {
				t.Fatalf("with a timeout of %d ticks it campaigns after %v", timeout, silence)
			}
			rested += silence - usual.IdleInterval()/2
			awake += (&driven{Replica: New(usual), now: at}).timeToElection(timeout) - at - time.Duration(usual.Heartbeat)*usual.Tick/2
			n++
		}
	}
	if rested/n > awake/n+usual.Tick/3 {
		t.Errorf("it campaigns %v after its leader's death; awake it would after %v", rested/n, awake/n)
	}
}

// QUIESCE5.
func TestDisconnectedFollowerWaitsOnlyWhileBound(t *testing.T) {
	for _, wait := range []time.Duration{0, 180 * time.Millisecond} {
		d := idleFollower(time.Second)
		d.given += d.LeaderDisconnected(d.now, wait)
		if took := d.timeToElection(usual.Election) - time.Second; took < wait || took > wait+usual.Tick {
			t.Errorf("bound for %v, it campaigns after %v", wait, took)
		}
	}
	d := idleFollower(time.Second)
	d.LeaderDisconnected(d.now, 100*time.Millisecond)
	d.Heard()
	if took := d.timeToElection(usual.Election) - time.Second; took < time.Duration(usual.Election-1)*usual.Tick {
		t.Errorf("its leader has reconnected, and it campaigns after %v", took)
	}
}

// QUIESCE6
func TestTextbookTiming(t *testing.T) {
	times := usual
	times.Textbook = true
	for _, leads := range []bool{true, false} {
		d := &driven{Replica: New(times), leads: leads}
		d.given += d.LeaderDisconnected(0, 0)
		for steps := 1; steps <= 10*usual.Election; steps++ {
			if d.step(); d.Idle() || d.given != steps {
				t.Fatalf("leads %v: after %d steps, it has had %d ticks, and idle is %v", leads, steps, d.given, d.Idle())
			}
		}
	}
}

// QUIESCE7.
func TestTicksStretchAndBackOff(t *testing.T) {
	r := New(usual)
	expect := func(when string, want int) {
		t.Helper()
		got := 0
		for range 64 {
			got += r.Step(0, Passed{Tick: true}, false).Ticks
		}
		if got != want {
			t.Errorf("%s: %d ticks in 64 steps, want %d", when, got, want)
		}
	}
	r.SetTimeout(time.Millisecond)
	expect("with a shorter timeout than the configured one", 64)
	r.SetTimeout(2 * time.Duration(usual.Election) * usual.Tick)
	for term, want := range []int{32, 32, 32, 32, 16, 8, 4, 4} {
		r.Election(uint64(term))
		r.Election(uint64(term)) // with another voter
		expect("while elections fail", want)
	}
	r.Heard()
	expect("with a leader", 32)
}
