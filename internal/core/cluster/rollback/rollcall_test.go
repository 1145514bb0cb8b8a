package rollback

import (
	"slices"
	"testing"
	"time"
)

const election = 300 * time.Millisecond

var (
	short  = Position{Term: 2, Index: 10}
	long   = Position{Term: 2, Index: 11}
	voters = []uint64{1, 2, 3}
)

// newCall returns the roll call of replica 1, which replica 2 has answered. Both have the short log.
func newCall() *RollCall {
	c := NewRollCall(1, election)
	answerAt(c, 0)
	return c
}

func answerAt(c *RollCall, now time.Duration) {
	c.Answered(now, 1, Answer{Log: short})
	c.Answered(now, 2, Answer{Log: short})
	c.Step(now, voters)
}

// delay returns when replica 1 first supports the short log. third plays the part of replica 3 at each step.
func delay(third func(c *RollCall, now time.Duration)) time.Duration {
	c := newCall()
	for now := time.Duration(0); now < time.Hour; now += 100 * time.Millisecond {
		third(c, now)
		answerAt(c, now)
		if c.Supports(now, short) {
			return now
		}
	}
	return time.Hour
}

// ROLLBACK3, ROLLBACK4, ROLLBACK5
func TestDelays(t *testing.T) {
	answers := func(a Answer, until time.Duration) func(*RollCall, time.Duration) {
		return func(c *RollCall, now time.Duration) {
			if now <= until {
				c.Answered(now, 3, a)
			}
		}
	}
	opens := func(until time.Duration) func(*RollCall, time.Duration) {
		return func(c *RollCall, now time.Duration) {
			if now <= until {
				c.Opening(now, 3)
			}
		}
	}

	for name, c := range map[string]struct {
		third func(*RollCall, time.Duration)
		want  time.Duration
	}{
		"has the same log":              {answers(Answer{Log: short}, time.Hour), 0},
		"has a longer log of less term": {answers(Answer{Log: Position{Term: 1, Index: 99}}, time.Hour), 0},
		"is a learner":                  {answers(Answer{Log: long, Learner: true}, time.Hour), 0},
		"is down":                       {func(*RollCall, time.Duration) {}, Wait},
		"dies while it opens its files": {opens(10 * time.Second), 10*time.Second + Wait},
		"never finishes opening them":   {opens(time.Hour), OpeningWait},
		"is ahead, but never wins":      {answers(Answer{Log: long}, time.Hour), patience * election},
		"is ahead, and dies":            {answers(Answer{Log: long}, time.Second), time.Second + Wait},
		"is ahead, and loads its data":  {answers(Answer{Log: long, Loading: true}, time.Minute), time.Minute + Wait},
		"is of the previous release":    {func(c *RollCall, now time.Duration) { c.Campaigned(now, 3, long) }, patience * election},
	} {
		if got := delay(c.third); got != c.want {
			t.Errorf("the third voter %s: the election is delayed by %v, want %v", name, got, c.want)
		}
	}
}

func TestOnlyAFullStopIsWaitedOut(t *testing.T) {
	c := newCall()
	if got := c.Awaited(0); !slices.Equal(got, []uint64{3}) {
		t.Errorf("after a full stop, the roll call awaits %v", got)
	}
	c.Answered(0, 2, Answer{Log: long, Running: true})
	if !c.Supports(0, long) || c.Supports(0, short) {
		t.Error("beside an owner that kept running, the replica must support its log at once, and no shorter one")
	}
}

// The replica's own answer says that it is running only after the next step.
func TestNobodyIsMissingOnceThereWasALeader(t *testing.T) {
	c := newCall()
	c.LeaderChanged(3, true)
	if got := c.Missing(0); got != nil {
		t.Errorf("the roll call still waits for %v", got)
	}
}

// ROLLBACK6
func TestRollCallLastsUntilTheReplicaHasCaughtUp(t *testing.T) {
	const term, lost = 3, time.Minute
	grown := Position{Term: term, Index: 50}
	c := newCall()
	c.Answered(0, 3, Answer{Log: long})
	c.LeaderChanged(term, true)
	c.Answered(lost, 3, Answer{Log: grown, Running: true})
	answerAt(c, lost)
	if c.IsOver() || c.Awaited(lost) != nil {
		t.Errorf("while the replica catches up, the roll call is over: %v, and awaits %v", c.IsOver(), c.Awaited(lost))
	}

	c.LeaderChanged(term, false)
	if c.Supports(lost, short) {
		t.Error("after the loss of its leader, the replica supports a log that lacks what it may have forgotten")
	}
	if !c.Supports(lost, long) {
		t.Error("the replica delays a failover for entries that were written after its start")
	}

	c.Answered(lost, 1, Answer{Log: Position{Term: term, Index: long.Index + 1}})
	if !c.IsOver() {
		t.Error("the roll call goes on, although the replica has an entry of the leader's term")
	}
}

func TestNothingIsSupportedBeforeTheVotersAreKnown(t *testing.T) {
	if NewRollCall(1, election).Supports(time.Hour, long) {
		t.Error("the replica supports a candidate")
	}
}

func TestOneOfTheBestCampaignsEarly(t *testing.T) {
	logs := map[uint64]Position{1: short, 2: long, 3: long}
	const promise = 100 * time.Millisecond
	for turn, want := range []uint64{2, 3, 2} {
		for _, self := range voters {
			c := NewRollCall(self, election)
			for replica, log := range logs {
				c.Answered(0, replica, Answer{Log: log, Promise: promise})
			}
			c.Step(0, voters)
			if c.ShouldCampaign(promise-1, turn) {
				t.Errorf("replica %d campaigns while the votes are withheld", self)
			}
			if got := c.ShouldCampaign(promise, turn); got != (self == want) {
				t.Errorf("turn %d: replica %d campaigns: %v", turn, self, got)
			}
		}
	}
}
