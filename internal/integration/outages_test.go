package integration_test

import (
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/election"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A tenure ends at the last contact with its leader, whoever survives to tell (ELECTION7).
func TestHistoryShowsOutages(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, h, ctx, _ := ledByNodeZero(t)
		each := func(f func(message.NodeID)) func(...message.NodeID) {
			return func(ids ...message.NodeID) {
				for _, id := range ids {
					f(id)
				}
			}
		}
		restart := each(func(id message.NodeID) { c.Restart(id) })
		stall := func(on bool) func(...message.NodeID) { return each(func(id message.NodeID) { c.Host(id).Stall(on) }) }
		for _, x := range []struct {
			name     string
			nodes    []message.NodeID
			down, up func(...message.NodeID)
			earlyMS  int64 // by how much the recorded end may precede the fault
			seenBy   string
		}{
			{"the leader dies", []message.NodeID{0}, c.Kill, restart, 250, election.ByFollower},
			{"a majority dies", []message.NodeID{0, 1}, c.Kill, restart, 250, election.ByNobody},
			{"a majority stalls", []message.NodeID{0, 1}, stall(true), stall(false), 1000, election.ByLeader},
			{"all die", []message.NodeID{0, 1, 2}, c.Kill, restart, 2500, election.ByNobody},
		} {
			if err := h.Lead(ctx, 1, 0); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3300 * time.Millisecond)
			at := time.Now().UnixMilli()
			x.down(x.nodes...)
			time.Sleep(5 * time.Second)
			x.up(x.nodes...)
			time.Sleep(4 * time.Second)
			all := testcluster.Must[[]message.Tenure](t)(h.Elections(ctx))
			i := slices.IndexFunc(all, func(x message.Tenure) bool { return x.Company == 1 && x.FromMS >= at })
			if i < 1 || all[i-1].ToMS > at+1 || all[i-1].ToMS < at-x.earlyMS || all[i-1].EndSeenBy != x.seenBy || len(x.nodes) > 1 && all[i].GapMS < 5000 {
				t.Errorf("%s at %d: %+v", x.name, at, all)
			}
		}
	})
}

func TestShellShowsOutages(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		got := shellTranscript(t, l.options(), "lead 1 0; sleep 1; kill 1; kill 0 --yes; sleep 5; leaders 1")
		if !regexp.MustCompile(`company 1 has no known leader; the last one was heard [56]\.\d s ago`).MatchString(got) {
			t.Errorf("the outage is not shown:\n%s", got)
		}
	})
}

func TestFollowerThatReachesOnlyTheLeaderIsNotCutOff(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 5, testcluster.Companies(1), func(s *message.Settings) { s.Replicas = 5 })
		got := shellTranscript(t, l.options(), "lead 1 0\npartition 1|2|3|4\npartition 0|4; raft 1")
		if !regexp.MustCompile(`(?m)^n4 .* cut off$`).MatchString(got) || strings.Count(got, "cut off") != 1 {
			t.Errorf("only node 4 must be cut off:\n%s", got)
		}
	})
}

// Node 2 asks for pre-votes in vain, because its log is short, and then votes for node 1.
func TestVoterIsNotACandidate(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, h, ctx, a := ledByNodeZero(t)
		c.Isolate(2, true)
		if err := writeText(ctx, h, "x", a); err != nil {
			t.Fatal(err)
		}
		c.Kill(0)
		time.Sleep(time.Second)
		for _, id := range []message.NodeID{1, 2} {
			c.Nodes[id].SetFaults(faults.View{Links: map[message.NodeID]faults.Link{3 - id: {Delay: 20 * time.Millisecond}}})
		}
		for ; ; time.Sleep(5 * time.Millisecond) {
			var r raftlog.Replica
			reply := testcluster.Must[*message.Message](t)(h.Ask(ctx, 2, raftlog.Request(1, raftlog.Query{})))
			if err := json.Unmarshal(reply.Data, &r); err != nil {
				t.Fatal(err)
			}
			if r.Vote != nil && *r.Vote == 1 {
				if r.Role != raftlog.Follower || r.Leader != nil {
					t.Errorf("want a follower that awaits the result, got %+v", r)
				}
				return
			}
		}
	})
}

// No launcher reports this pause, and the connections stay open.
func TestWatchShowsSilentNodesWithinTwoSeconds(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, h, ctx, _ := ledByNodeZero(t)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var paused time.Time
		_ = h.WatchPicture(ctx, func(s client.Picture) {
			switch {
			case paused.IsZero() && s.State == health.Healthy:
				paused = time.Now()
				c.Host(2).Stall(true)
			case !paused.IsZero() && s.Nodes[2].State != "alive":
				cancel()
			}
		})
		if took := time.Since(paused); took > 2*time.Second {
			t.Errorf("the pause appeared after %v", took)
		}
		c.Host(2).Stall(false)
	})
}
