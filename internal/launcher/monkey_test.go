package launcher

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// failingWitness is an Observer whose calls all fail.
type failingWitness struct{}

var errNoStatus = message.Errorf(message.Unavailable, "nothing can be seen")

func (failingWitness) Status(context.Context) (health.Report, error) {
	return health.Report{}, errNoStatus
}
func (failingWitness) VerifySnapshots(context.Context, string) error       { return errNoStatus }
func (failingWitness) Elections(context.Context) ([]message.Tenure, error) { return nil, errNoStatus }
func (failingWitness) Verify(context.Context, message.CompanyID, bool) ([]client.Verified, error) {
	return nil, errNoStatus
}

// CLUSTER14: a user's fault waits until the monkey has healed its own, which the monkey does immediately.
func TestUserFaultPreemptsMonkey(t *testing.T) {
	k := &monkey{witness: failingWitness{}, faultLock: make(chan struct{}, 1), userArrived: make(chan struct{}, 1)}
	l := &Launcher{monkey: k}
	k.faultLock <- struct{}{} // the monkey has a fault in progress
	users := make(chan func(), 1)
	go func() { users <- l.preemptMonkey(t.Context()) }()
	k.awaitFaultEnd(t.Context(), time.Hour)
	select {
	case <-users:
		t.Fatal("the user did not wait until all was healed")
	default:
	}
	<-k.faultLock
	done := <-users
	select {
	case k.faultLock <- struct{}{}:
		t.Error("the monkey goes on while the user breaks something")
	default:
	}
	done()
	k.faultLock <- struct{}{} // blocks forever unless done released the lock
	(&Launcher{}).preemptMonkey(t.Context())()
}

// slowWitness observes a replica that catches up at a given time, and takes ten minutes to compare.
type slowWitness struct {
	failingWitness
	caughtUp time.Time
}

func (w slowWitness) Status(context.Context) (health.Report, error) {
	c := health.Company{Leader: new(message.NodeID(1))}
	if time.Now().Before(w.caughtUp) {
		c.CatchingUp = []message.NodeID{0}
	}
	return health.Report{Companies: []health.Company{c}}, nil
}

func (slowWitness) Verify(ctx context.Context, _ message.CompanyID, _ bool) ([]client.Verified, error) {
	wait.Sleep(ctx, 10*time.Minute)
	return nil, ctx.Err()
}

func TestMonkeyWaitsWhileANodeAdvances(t *testing.T) {
	for loading, want := range map[time.Duration]time.Duration{5 * time.Minute: 5 * time.Minute, time.Minute: time.Minute + monkeyRecoveryTimeout} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			k := &monkey{l: loadFor(loading), witness: slowWitness{caughtUp: begin.Add(5 * time.Minute)}}
			k.l.stopping = t.Context()
			if _, _, ok := k.awaitCaughtUp(t.Context(), false); ok != (loading == want) || time.Since(begin) != want {
				t.Errorf("with progress for %v, the wait returned %v after %v", loading, ok, time.Since(begin))
			}
			if k.finish(); k.report().Verified != 1 {
				t.Error(k.report().Text)
			}
		})
	}
}

func TestMonkeySummary(t *testing.T) {
	for want, status := range map[string]message.Monkey{
		"14 faults in 7m, 15 elections, longest time without a leader 0.9 s; all owners agree": {Faults: 14, TookMS: 420_000, Elections: 15, LongestMS: 870, Verified: 3},
		"1 fault in 1m30s, 1 election; the owners could not be compared":                       {Faults: 1, TookMS: 90_200, Elections: 1},
		"0 faults in 4.2s, 0 elections; now: waiting to inject the next fault":                 {Running: true, TookMS: 4_210, Now: "waiting to inject the next fault"},
		"2 faults in 10s, 0 elections; node 2 is wrong about company 1 at index 7: it differs": {Faults: 2, TookMS: 10_000, Verified: 1, Wrong: "node 2 is wrong about company 1 at index 7: it differs"},
	} {
		if got := summary(status, ""); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// scriptedWitness returns the same comparison each time.
type scriptedWitness struct {
	failingWitness
	result client.Verified
}

func (w scriptedWitness) Verify(context.Context, message.CompanyID, bool) ([]client.Verified, error) {
	return []client.Verified{w.result}, nil
}

// The summary describes the last comparison, whatever the earlier ones have found.
func TestMonkeyClaimsAgreementOnlyOfAllOwners(t *testing.T) {
	complete := scriptedWitness{}
	partial := scriptedWitness{result: client.Verified{Company: 1, Missing: "node 2 is unreachable"}}
	for _, x := range []struct {
		earlier, last Observer
		want          string
	}{
		{complete, partial, "; not all owners could be compared (company 1: node 2 is unreachable)"},
		{complete, failingWitness{}, "; not all owners could be compared (nothing can be seen)"},
		{partial, complete, "; all owners agree"},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := &monkey{l: loadFor(0), witness: x.earlier}
			k.l.stopping = t.Context()
			k.verify(t.Context(), func() bool { return false })
			k.witness = x.last
			k.finish()
			if got := k.report().Text; !strings.HasSuffix(got, x.want) {
				t.Errorf("the summary is %q, want it to end with %q", got, x.want)
			}
		})
	}
}
