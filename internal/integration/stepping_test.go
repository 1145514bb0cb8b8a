package integration_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/admin"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// heldCompany is company 1 of ledByNodeZero, under the fault `raft hold`. Its block contains "first".
type heldCompany struct {
	*testcluster.Cluster
	t     *testing.T
	h     *client.Conn
	ctx   context.Context
	block message.Addr
}

func holdCompany(t *testing.T) heldCompany {
	c, h, ctx, a := ledByNodeZero(t)
	if err := writeText(ctx, h, "first", a); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // the followers learn of the commit
	x := heldCompany{c, t, h, ctx, a}
	x.hold(new(message.CompanyID(1)))
	return x
}

func (x heldCompany) hold(id *message.CompanyID) {
	for _, n := range x.Nodes {
		n.SetFaults(faults.View{Hold: id})
	}
}

func (x heldCompany) view() raftlog.View {
	return testcluster.Must[raftlog.View](x.t)(x.h.RaftLogs(x.ctx, 1, raftlog.View{}))
}

// step takes a step, and checks its explanation.
func (x heldCompany) step(a stepping.Action, want string) {
	x.t.Helper()
	steps, err := x.h.StepRaft(x.ctx, 1, a)
	if err != nil || !strings.Contains(steps[0].Text, want) {
		x.t.Fatalf("%+v: got %+v, %v; want %q", a, steps, err, want)
	}
}

func (x heldCompany) timeout(n message.NodeID, want string) {
	x.t.Helper()
	x.step(stepping.Action{Do: stepping.Timeout, Node: n}, want)
}

// deliver delivers the oldest message of a kind on a link.
func (x heldCompany) deliver(from, to message.NodeID, kind, want string) {
	x.t.Helper()
	pending := x.view().Pending
	i := slices.IndexFunc(pending, func(m raftlog.Message) bool { return m.From == from && m.To == to && m.Kind == kind })
	if i < 0 {
		x.t.Fatalf("no %s from node %s to node %s is pending: %+v", kind, from, to, pending)
	}
	x.step(stepping.Action{Do: stepping.Deliver, IDs: []uint64{pending[i].ID}}, want)
}

func (x heldCompany) read(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	p := make([]byte, 5)
	err := x.h.ReadAt(ctx, p, x.block)
	return string(p), err
}

// This test reads every private field of Dragonboat that package raftpeek uses.
func TestHoldStepsAnElection(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		x := holdCompany(t)
		before := x.view()
		time.Sleep(20 * time.Second)
		if v := x.view(); len(v.Pending) > 0 || !v.Held() || v.Leader().Node != 0 || v.Replicas[1].Term != before.Replicas[1].Term {
			t.Fatalf("time has changed a held company: %+v", v)
		}
		if got, err := x.read(x.ctx); got != "first" || len(x.view().Pending) > 0 {
			t.Errorf("a read during the hold: %q, %v", got, err)
		}

		x.timeout(1, "asks whether it could win")
		x.deliver(1, 0, "prevote", "ignores it, because it is the leader")
		x.deliver(1, 2, "prevote", "grants the pre-vote")
		x.deliver(2, 1, "prevote_reply", "has 2 pre-votes, so it starts term")
		x.deliver(1, 2, "vote", "grants the vote")
		x.deliver(2, 1, "vote_reply", "has 2 votes, so it leads term")
		if got, err := x.read(admin.OnNode(x.ctx, 0)); err == nil {
			t.Errorf("the deposed leader has answered a read with %q", got)
		}
		x.deliver(1, 2, "append", "syncs entr")
		x.deliver(2, 1, "ack", "2 of 3 voters have confirmed")
		v := x.view()
		reached, _ := v.Replicas[1].Follower(2)
		missed, _ := v.Replicas[1].Follower(0)
		if v.Replicas[0].Role != raftlog.Leader || reached.Match != v.Replicas[1].Commit || reached.Next <= reached.Match || missed.Match != 0 {
			t.Errorf("after the election: %+v", v)
		}
		x.deliver(1, 0, "append", "steps down and moves to term")

		x.hold(nil)
		if err := writeText(x.ctx, x.h, "later", x.block); err != nil || x.view().Held() {
			t.Errorf("after the release: %v", err)
		}
	})
}

func TestHoldDecidesAWrite(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		x := holdCompany(t)
		last, written := x.view().Replicas[0].Last, make(chan error, 1)
		go func() { written <- writeText(x.ctx, x.h, "again", x.block) }()
		time.Sleep(30 * time.Second) // the client retries meanwhile
		if v := x.view(); v.Replicas[0].Last != last+1 || len(v.Pending) != 2 || len(written) > 0 {
			t.Fatalf("the write is not pending as one entry: %+v", v)
		}
		x.Nodes[0].SetFaults(faults.View{Hold: new(message.CompanyID(1)), Links: map[message.NodeID]faults.Link{2: {Cut: true}}})
		x.deliver(0, 2, "append", "misses it, because an injected network fault")
		x.deliver(0, 1, "append", "syncs entry")
		if got, err := x.read(x.ctx); got != "first" {
			t.Errorf("a read before the commit: %q, %v", got, err)
		}
		x.deliver(1, 0, "ack", "commits entry")
		if err := <-written; err != nil {
			t.Fatal(err)
		}
		if got, err := x.read(x.ctx); got != "again" {
			t.Errorf("a read after the commit: %q, %v", got, err)
		}
	})
}

func TestHoldHasABoundedQueue(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		x := holdCompany(t)
		for range stepping.MaxPending / 2 {
			x.timeout(1, "times out")
		}
		x.timeout(1, "its queue is full")
		if n := len(x.view().Pending); n != stepping.MaxPending {
			t.Errorf("%d messages are pending", n)
		}
		_, err := x.h.StepRaft(x.ctx, 1, stepping.Action{Do: stepping.Drop, IDs: []uint64{9999}})
		wantText(t, "an unknown message", err, "message 9999 is not pending")
		wantText(t, "a transfer", x.h.Lead(x.ctx, 1, 2), "company 1 is held")
		x.hold(nil)
		_, err = x.h.StepRaft(x.ctx, 1, stepping.Action{Do: stepping.Timeout})
		wantText(t, "a step without a hold", err, "company 1 is not held")
	})
}

func TestHoldStepsASnapshot(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Companies(1), func(s *message.Settings) { s.Thresholds.RaftSnapshotEntries = 20 })
		x := heldCompany{Cluster: c, t: t, h: c.Dial(0), ctx: t.Context()}
		if err := x.h.Lead(x.ctx, 1, 0); err != nil {
			t.Fatal(err)
		}
		x.block = testcluster.Must[message.Allocation](t)(x.h.Malloc(x.ctx, 8)).Address
		end := x.view().Replicas[2].Last
		c.Isolate(2, true)
		time.Sleep(5 * time.Second)
		for i := 0; x.view().Replicas[0].First <= end+2; i++ {
			if err := writeText(x.ctx, x.h, fmt.Sprint(i), x.block); err != nil || i > 1000 {
				t.Fatalf("the log is whole after %d writes: %v", i, err)
			}
		}
		x.hold(new(message.CompanyID(1))) // this also ends the isolation
		time.Sleep(5 * time.Second)
		x.timeout(0, "send heartbeats")
		x.deliver(0, 2, "heartbeat", "")
		x.deliver(2, 0, "heartbeat_ack", "sends an append")
		x.deliver(0, 2, "append", "rejects it")
		x.deliver(2, 0, "ack", "")
		time.Sleep(5 * time.Second)
		if v := x.view(); v.Replicas[2].Last > end+1 {
			t.Fatalf("the snapshot has not waited for its step: %+v", v)
		}
		x.deliver(0, 2, "snapshot", "loads the snapshot")
	})
}

func TestHoldInTheShell(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		lines := [][2]string{
			{"lead all 0; m 100", "0x500000001000"},
			{"raft step", "error: no company is held"},
			{"raft hold 9", "error: company 9 does not exist"},
			{"raft hold", "company 1 is held until `raft release`\nno message is pending"},
			{"raft hold 0", "error: company 1 is already held"},
			{"status", "company 1 is held"},
			{"w _ 5 hello", "its outcome is pending\npending:\n  1,2  n0 -> n1,n2  append entry"},
			{"r _ 5", "00 00 00 00 00"},
			{"raft", "next  match"},
			{"raft step 1 3", "sends 4,5\n`w _ 5 hello`: wrote 5 bytes"},
			{"r _ 5", "hello"},
			{"raft drop 2", "n2 misses it, because the message was dropped"},
			{"raft step 3-1", `error: invalid message number "3-1"`},
			{"raft step 1-9999", "error: too many messages"},
			{"raft timeout 9", "error: node 9 has no replica"},
			{"raft deliver", "expected a company, or one of hold, step"},
			{"w _ 5 again", "its outcome is pending"},
			{"heal", "`w _ 5 again`: wrote 5 bytes"},
			{"r _ 5", "again"},
			{"h lessons", "h lessons 6  A split vote"},
			{"h lessons 6", "held> kill 0; raft timeout 1; raft timeout 4\n"},
			{"h lesson 6", "6. A split vote"},
			{"h lesson", "lesson back"},
			{"h lessons 99", `error: there is no lesson "99"`},
		}
		var script strings.Builder
		for _, line := range lines {
			script.WriteString(line[0] + "\n")
		}
		o := l.options()
		o.Output, o.Timeout = "table", time.Minute
		for i, said := range strings.Split("\n"+shellTranscript(t, o, script.String()), "\n> ")[1:] {
			wantText(t, lines[i][0], strings.TrimPrefix(said, lines[i][0]), lines[i][1])
		}
		l.do("raft hold")
		wantText(t, "a script that knows of no hold", shellTranscript(t, o, "m 8"), "error: company 1 is held", "the outcome is unknown")
	})
}

func TestStepsSelectMessagesByMeaning(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 5, testcluster.Companies(1), func(s *message.Settings) { s.Replicas = 5 })
		lines := [][2]string{
			{"lead all 0; m 100; raft hold", "no message is pending"},
			{"raft step all", "error: no message is pending"},
			{"w _ 5 hello", "1-4  n0 -> n1,n2,n3,n4  append entry"},
			{"raft step from 1,2 to 3", "error: no message from nodes 1 and 2 to node 3 is pending"},
			{"raft step from", "error: from requires nodes"},
			{"raft step from 0 to", "error: to requires nodes"},
			{"raft step to 1 2", `error: raft step does not take "2" here`},
			{"raft drop to 1 to 2", `error: raft drop does not take "to" here`},
			{"raft step to 1,x", `error: invalid node number "x"`},
			{"raft drop all 1", `error: raft drop does not take "1" after all`},
			{"raft drop to n4", "4  n0 -> n4  append entry"},
			{"raft step to 1 from 0", "sends 5\npending:\n  2,3  n0 -> n2,n3"},
			{"raft step from leader to 2", "sends 6\npending:\n  3  n0 -> n3"},
			{"raft step all", "`w _ 5 hello`: wrote 5 bytes at 0x500000001000\npending:\n  7  n3 -> n0  acknowledge"},
			{"raft drop from 3", "7  n3 -> n0  acknowledge"},
			{"raft drop all", "dropped\nno message is pending"},
		}
		var script strings.Builder
		for _, line := range lines {
			script.WriteString(line[0] + "\n")
		}
		o := l.options()
		o.Output, o.Timeout = "table", time.Minute
		for i, said := range strings.Split("\n"+shellTranscript(t, o, script.String()), "\n> ")[1:] {
			wantText(t, lines[i][0], strings.TrimPrefix(said, lines[i][0]), lines[i][1])
		}
	})
}

func TestReleaseContinuesAnElection(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		x := holdCompany(t)
		x.Kill(0)
		x.timeout(2, "times out")
		x.Nodes[1].SetFaults(faults.View{})
		x.Nodes[2].SetFaults(faults.View{})
		time.Sleep(20 * time.Millisecond) // less than any timer
		if l := x.view().Leader(); l == nil || l.Node != 2 {
			t.Errorf("the pending requests have not elected node 2: %+v", x.view())
		}
	})
}
