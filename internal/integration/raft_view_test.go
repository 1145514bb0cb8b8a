package integration_test

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/admin"
	"dmalloc/election"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// ledByNodeZero starts three nodes with one company, which node 0 leads, and allocates 100 bytes.
func ledByNodeZero(t *testing.T) (*testcluster.Cluster, *client.Conn, context.Context, message.Addr) {
	c := testcluster.New(t, 3, testcluster.Companies(1))
	h := c.Dial(0)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	if err := h.Lead(ctx, 1, 0); err != nil {
		t.Fatal(err)
	}
	a, err := h.Malloc(ctx, 100)
	if err != nil {
		t.Fatal(err)
	}
	return c, h, ctx, a.Address
}

func writeText(ctx context.Context, h *client.Conn, text string, a message.Addr) error {
	_, err := h.WriteAt(ctx, []byte(text), a)
	return err
}

func wantText(t *testing.T, what string, got any, parts ...string) {
	t.Helper()
	text, _ := got.(string)
	if err, ok := got.(error); ok {
		text = err.Error()
	}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s: got %q, want %q in it", what, text, part)
		}
	}
}

func TestMinorityLeadersEntryIsOverwritten(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, h, ctx, a := ledByNodeZero(t)
		view := func() raftlog.View { return testcluster.Must[raftlog.View](t)(h.RaftLogs(ctx, 1, raftlog.View{})) }
		wantText(t, "a write on a follower", writeText(admin.OnNode(ctx, 1), h, "x", a), "it follows node 0", "nothing was changed")
		_, err := h.Malloc(admin.OnNode(ctx, 1), 8)
		wantText(t, "an allocation on a follower", err, "it follows node 0", "nothing was changed")
		if err := writeText(admin.OnNode(ctx, 0), h, "first", a); err != nil {
			t.Fatal(err)
		}

		c.Isolate(0, true)
		wantText(t, "a write on the old leader", writeText(admin.OnNode(ctx, 0), h, "secret", a), "no majority has acknowledged the end of its log", "outcome is unknown")
		wantText(t, "a read on the old leader", h.ReadAt(admin.OnNode(ctx, 0), make([]byte, 5), a), "leader lease has expired", "nothing was read")
		if err := writeText(ctx, h, "hello", a); err != nil {
			t.Fatal(err)
		}
		lines := testcluster.Must[[]message.LogLine](t)(h.Log(ctx, 1, false, 1))
		if len(lines) != 1 || lines[0].Operation != "write" || lines[0].Actor == 0 {
			t.Errorf("the log ends with %v, not with the new leader's write", lines)
		}

		v := view()
		old, leader := v.Replicas[0], v.Leader()
		lost, _ := old.Entry(old.Last)
		winner, _ := leader.Entry(old.Last)
		if old.State != raftlog.CutOff || old.Commit >= old.Last || lost.Term != old.Term || winner.Term != leader.Term || leader.Term <= old.Term {
			t.Fatalf("during the partition: %+v", v)
		}
		if lost.Text != "write 6 bytes at "+a.String() || strings.Contains(string(message.JSON(v)), "secret") {
			t.Errorf("the entry is described as %q", lost.Text)
		}

		time.Sleep(2 * time.Second)
		r := testcluster.Must[election.Report](t)(h.ExplainElections(ctx))
		if !slices.ContainsFunc(r.Failures, func(f election.Failure) bool { return f.Company == 1 && f.Candidate == 0 && len(f.Votes) == 0 }) {
			t.Errorf("the pre-votes of node 0 are not among the failed elections: %+v", r.Failures)
		}

		c.Isolate(0, false)
		c.Wait("node 0 has the new leader's entry", func() bool {
			e, _ := view().Replicas[0].Entry(lost.Index)
			return e == winner
		})
	})
}

func TestRaftLogsOfSilentAndLaggingReplicas(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, h, ctx, a := ledByNodeZero(t)
		must := testcluster.Must[raftlog.View](t)
		time.Sleep(time.Second)
		before := must(h.RaftLogs(ctx, 1, raftlog.View{}))
		last := before.Replicas[2].Last
		c.Kill(2)
		time.Sleep(3 * time.Second)
		for range 40 {
			if err := writeText(ctx, h, "x", a); err != nil {
				t.Fatal(err)
			}
		}
		for source, v := range map[string]raftlog.View{"its own report": must(h.RaftLogs(ctx, 1, before)), "the leader": must(h.RaftLogs(ctx, 1, raftlog.View{}))} {
			r := v.Replicas[2]
			_, has := r.Entry(last)
			_, compared := v.Replicas[0].Entry(last)
			if r.Answered() || r.Last != last || r.AgeMS < 3000 || !has || !compared || (r.ReportedBy != nil) != (source == "the leader") {
				t.Errorf("from %s: %+v", source, v)
			}
		}
	})
}

func TestElectionCausesSurviveRestarts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, h, ctx, _ := ledByNodeZero(t)
		terms := func() []election.Term {
			all := testcluster.Must[election.Report](t)(h.ExplainElections(ctx)).Terms
			return slices.DeleteFunc(all, func(x election.Term) bool { return x.Company != 1 })
		}
		elected := func(cause string, do func() error) election.Term {
			t.Helper()
			known := len(terms())
			if err := do(); err != nil {
				t.Fatal(err)
			}
			c.Wait("an election", func() bool { return len(terms()) > known })
			x := terms()[known]
			if x.Cause != cause || len(x.Votes) < 2 || !slices.Contains(x.Votes, x.Leader) {
				t.Errorf("want the cause %s and a majority, got %+v", cause, x)
			}
			return x
		}
		if first := terms()[0]; first.Cause != election.Start {
			t.Errorf("the first term: %+v", first)
		}
		elected(election.Transfer, func() error { return h.Lead(ctx, 1, 1) })
		elected(election.Rebalance, func() error { return admin.Rebalance(ctx, h.AdminClient, 1, 2) })
		x := elected(election.Shutdown, func() error { defer c.Stop(2); return c.Nodes[2].Drain(ctx) })
		c.Ready(c.Restart(2))
		y := elected(election.Timeout, func() error { c.Kill(x.Leader); return nil })
		wantText(t, "a timeout", y.Text, "heard nothing from n"+x.Leader.String()+" for ")
		c.Ready(c.Restart(x.Leader))

		time.Sleep(time.Second)
		before := terms()
		c.Kill(0, 1, 2)
		for id := range message.NodeID(3) {
			c.Restart(id)
		}
		c.Wait("all nodes answer", func() bool { all, _ := h.Stats(ctx); return len(all) == 3 })
		c.Wait("a new term", func() bool { r, _ := h.ExplainElections(ctx); return len(r.Terms) > 0 && len(terms()) > len(before) })
		for i, x := range terms()[:len(before)] {
			if was := before[i]; x.Term != was.Term || x.Cause != was.Cause || x.Text != was.Text || x.FromMS != was.FromMS || !slices.Equal(x.Votes, was.Votes) {
				t.Errorf("after the restart: %+v, before: %+v", x, was)
			}
		}

		c.Stop(1) // RAFTSTATE1
		if err := os.WriteFile(filepath.Join(c.Dir(1), election.File), []byte(`{"tenures":[{`), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Ready(c.Restart(1))
	})
}

func TestShellMarksAPartitionAtOnce(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		got := shellTranscript(t, l.options(), "lead 1 0\npartition 0|1,2; raft 1")
		if !regexp.MustCompile(`(?m)^n0 +leader .* cut off$`).MatchString(got) || strings.Count(got, "cut off") != 1 {
			t.Errorf("only node 0 must be cut off:\n%s", got)
		}
	})
}

func TestShellLogSaysPrepare(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(2))
		script := "kv table t text int\nbegin\n"
		for _, key := range "abcdefghijklmnop" { // enough to reach both companies
			script += "kv put t " + string(key) + " 1\n"
		}
		got := shellTranscript(t, l.options(), script+"commit\nlog 1 50; log 2 50\nset output json\nlog 1 50; log 2 50")
		wantText(t, "the transcript", got, " prepare", `"operation":"pledge"`)
	})
}

func TestShellShowsRaft(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		got := shellTranscript(t, l.options(), strings.Join([]string{
			"lead 1 0", "m 100", "w _ 5 hello", "on n0 r _ 5; on 1 r _ 5; raft",
			"kv table accounts text int", "kv put accounts alice 5", "log 1 1",
			"on 0 status", "on 7 r _ 5", "sleep 1", "kill 0", "raft 1", "leaders 1",
		}, "\n"))
		wantText(t, "the transcript", got,
			"raft\nhello\nnode  role", ": write 5 bytes at 0x500000001000\n", "node 1 is not the leader of company 1: it follows node 0",
			`S0 change accounts "alice"`, "cannot run `status` on one node", "node 7 does not exist",
			": set a key in accounts\n", "n0 did not report", "its row is what n", "timeout", "heard nothing from n0 for ")
	})
}
