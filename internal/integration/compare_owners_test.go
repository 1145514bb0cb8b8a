package integration_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/server/company/crosscheck"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/observe/stats"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

const (
	rightBalance = "balance=1000"
	wrongBalance = "balance=9000"
)

// comparedCluster has three nodes and one company, which stores rightBalance at the address at.
type comparedCluster struct {
	*testcluster.Cluster
	ctx context.Context
	at  message.Addr
}

func newComparedCluster(t *testing.T, thresholds message.Thresholds, options ...testcluster.Option) *comparedCluster {
	c := &comparedCluster{ctx: t.Context()}
	options = append(options, testcluster.Companies(1), func(s *message.Settings) { s.Thresholds = thresholds })
	c.Cluster = testcluster.New(t, 3, options...)
	c.at = testcluster.Must[message.Allocation](t)(c.Heap().Malloc(c.ctx, 4096)).Address
	c.write(rightBalance, c.at)
	c.awaitApplied(1)
	return c
}

func (c *comparedCluster) write(text string, at message.Addr) {
	c.T.Helper()
	testcluster.Must[uint64](c.T)(c.Heap().WriteAt(c.ctx, []byte(text), at))
}

// keepBusy writes to the company, but not to the balance, until done reports true.
func (c *comparedCluster) keepBusy(description string, done func() bool) {
	c.T.Helper()
	c.Wait(description, func() bool {
		c.write("busy", c.at+1024)
		return done()
	})
}

// awaitApplied waits until the running owners of a company are at the same index.
func (c *comparedCluster) awaitApplied(id message.CompanyID) {
	c.T.Helper()
	c.Wait("owners at one index", func() bool {
		indexes := map[uint64]bool{}
		for n := range c.Nodes {
			indexes[c.Replica(n, id).AppliedIndex()] = true
		}
		return len(indexes) == 1
	})
}

// roles returns the leader of a company, and the other two nodes.
func (c *comparedCluster) roles(id message.CompanyID) (leader, follower, third message.NodeID) {
	c.T.Helper()
	c.Wait("a leader", func() bool {
		for n := range c.Nodes {
			if r := c.Replica(n, id); r != nil && r.Leads() {
				leader = n
				return true
			}
		}
		return false
	})
	return leader, (leader + 1) % 3, (leader + 2) % 3
}

// diverge makes one replica apply a batch that is not in the log, as a bug would. Its checksums stay right.
func (c *comparedCluster) diverge(n message.NodeID, id message.CompanyID, b message.Batch) {
	c.T.Helper()
	c.ExpectDamage(0, 1, 2) // in a tie, intact owners reload too; see expectOnlyRepair
	b.Format = message.LatestFormat
	err := c.Replica(n, id).Alter(func(m owner.Machine) { m.ApplyTo(new(company.Applied), m.Index(), &b) })
	if err != nil {
		c.T.Fatal(err)
	}
}

// forge changes the balance on one node.
func (c *comparedCluster) forge(n message.NodeID, text string) {
	c.T.Helper()
	m := message.New(message.WRITE)
	m.Company = 1
	m.Address = c.at
	m.Data = []byte(text)
	m.Size = uint64(len(text))
	c.diverge(n, 1, message.Batch{Messages: []*message.Message{m}})
	if got := c.stored(n); got != text {
		c.T.Fatalf("node %s has %q after the injection", n, got)
	}
}

// idleSnapshots makes an idle replica take a Raft snapshot well before its first scheduled round.
var idleSnapshots = message.Thresholds{RaftIdleMS: 1000, CompareMS: 8000}

// forgeFiles changes the balance in the files of some nodes: cut off, each takes a snapshot that nobody can confirm.
func (c *comparedCluster) forgeFiles(texts map[message.NodeID]string) {
	c.T.Helper()
	c.cutAllLinks(true)
	for n, text := range texts {
		c.forge(n, text)
	}
	time.Sleep(5 * time.Second)
}

func (c *comparedCluster) cutAllLinks(cut bool) {
	for id, n := range c.Nodes {
		n.SetFaults(faults.View{Links: map[message.NodeID]faults.Link{(id + 1) % 3: {Cut: cut}, (id + 2) % 3: {Cut: cut}}})
	}
}

// stored returns the balance in one node's replica, or "" if that is not in service.
func (c *comparedCluster) stored(n message.NodeID) (text string) {
	m := message.New(message.READ)
	m.Address = c.at
	m.Size = uint64(len(rightBalance))
	if r := c.Replica(n, 1); r != nil {
		_ = r.View(func(state owner.Machine) { text = string(state.Read(m).Data) })
	}
	return text
}

// read returns the balance as a client sees it.
func (c *comparedCluster) read() (string, error) {
	ctx, cancel := context.WithTimeout(c.ctx, 3*time.Second)
	defer cancel()
	p := make([]byte, len(rightBalance))
	err := c.Heap().ReadAt(ctx, p, c.at)
	return string(p), err
}

// reached reports whether a node's last case of damage is in the given stage.
func (c *comparedCluster) reached(n message.NodeID, stage message.RepairStage) bool {
	all := c.Repairs(n)
	return len(all) > 0 && all[len(all)-1].Stage == stage
}

func (c *comparedCluster) counter(n message.NodeID, name string) uint64 {
	counters := testcluster.Private[*crosscheck.Service](c.Nodes[n]).Service().Counters()
	return counters[slices.IndexFunc(counters, func(x message.Counter) bool { return x.Name == name })].Value
}

// expectEverywhere waits until all owners are equal and in service, and checks the balance.
func (c *comparedCluster) expectEverywhere(want string) {
	c.T.Helper()
	c.Wait("equal owners", func() bool {
		all, err := c.Heap().Verify(c.ctx, 0, true)
		for _, v := range all {
			if len(v.Owners) < 3 {
				return false
			}
		}
		return err == nil
	})
	c.Wait("a read", func() bool {
		got, err := c.read()
		if err == nil && got != want {
			c.T.Fatalf("a client read %q, want %q", got, want)
		}
		return err == nil
	})
}

// expectOnlyRepair checks that one node has had one case of damage, and the others none.
func (c *comparedCluster) expectOnlyRepair(damaged message.NodeID, id message.CompanyID, by message.Finder) {
	c.T.Helper()
	for n := range c.Nodes {
		all := c.Repairs(n)
		switch {
		case n != damaged && len(all) > 0:
			c.T.Errorf("node %s is intact, but has the repairs %+v", n, all)
		case n == damaged && (len(all) != 1 || all[0].Company != id || all[0].FoundBy != by):
			c.T.Errorf("node %s has the repairs %+v, want one of company %s, found by %s", n, all, id, by)
		}
	}
}

// awaitDispute waits until the given nodes are in dispute, and checks that clients are refused with advice (CROSSCHECK2).
func (c *comparedCluster) awaitDispute(nodes ...message.NodeID) {
	c.T.Helper()
	for _, n := range nodes {
		c.Wait("a dispute", func() bool { return c.reached(n, message.Disputed) })
	}
	got, err := c.read()
	if err == nil || !strings.Contains(err.Error(), "no majority agrees") || !strings.Contains(err.Error(), "`status`") {
		c.T.Fatalf("a client read %q with the error %v", got, err)
	}
	report, err := c.Heap().Status(c.ctx)
	if text := string(message.JSON(report)); err != nil || !strings.Contains(text, "the tie") {
		c.T.Fatalf("the status has no advice: %s, %v", text, err)
	}
}

// CROSSCHECK1. In a busy company the owners meet at a COMPARE, and in an idle one at their last entry.
func TestMinorityIsReloaded(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"idle follower", "busy follower", "idle leader", "busy leader"} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			c := newComparedCluster(t, message.Thresholds{CompareMS: 2000})
			damaged, follower, _ := c.roles(1)
			if strings.HasSuffix(name, "follower") {
				damaged = follower
			}
			c.forge(damaged, wrongBalance)

			repaired := func() bool { return c.reached(damaged, message.Reloaded) }
			if strings.HasPrefix(name, "busy") {
				c.keepBusy("the repair", repaired)
			}
			c.Wait("the repair", repaired)
			c.expectEverywhere(rightBalance)
			c.expectOnlyRepair(damaged, 1, message.FoundByComparison)
		})
	}
}

func TestDirectoryIsCompared(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newComparedCluster(t, message.Thresholds{CompareMS: 2000})
		leader, _, _ := c.roles(0)
		c.diverge(leader, 0, message.Batch{Elapsed: 1}) // the clock of its stored replies
		c.Wait("the repair", func() bool {
			_ = c.Heap().RPC.Change(c.ctx, message.SCHEDULE, message.Schedule{}) // keeps the directory busy, even if it refuses
			return c.reached(leader, message.Reloaded)
		})
		c.expectEverywhere(rightBalance)
		c.expectOnlyRepair(leader, 0, message.FoundByComparison)
	})
}

// CROSSCHECK4, with the default schedule.
func TestIdleCompanyStaysQuietAndChecksItself(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newComparedCluster(t, message.Thresholds{})
		time.Sleep(15 * time.Second) // a new cluster balances its leaders, and reads its memberships once
		leader, follower, _ := c.roles(1)
		host := testcluster.Private[*owner.Host](c.Nodes[leader])
		c.Wait("quiescence", func() bool { return host.IdleReplicas() == 2 })
		index := c.Replica(leader, 1).AppliedIndex()
		asked := func() uint64 {
			report := testcluster.Private[*stats.Stats](c.Nodes[leader]).Report(leader, nil)
			return report.Operations[message.FINGERPRINT.String()].Count
		}
		awaitRounds := func(count uint64) {
			c.Wait("the rounds", func() bool {
				if host.IdleReplicas() < 2 {
					t.Fatal("a comparison has woken a company")
				}
				return c.counter(leader, "comparisons") >= count
			})
		}

		awaitRounds(2)
		time.Sleep(time.Second)
		before := asked()
		awaitRounds(c.counter(leader, "comparisons") + 2)
		time.Sleep(time.Second)
		if before == 0 || asked() != before || c.Replica(leader, 1).AppliedIndex() != index {
			t.Errorf("the leader was asked %d and then %d times, and went from index %d to %d",
				before, asked(), index, c.Replica(leader, 1).AppliedIndex())
		}

		c.forge(follower, wrongBalance)
		c.Wait("the repair", func() bool { return c.reached(follower, message.Reloaded) })
		c.expectEverywhere(rightBalance)
		c.expectOnlyRepair(follower, 1, message.FoundByScrub)
	})
}

func TestMinorityWithWrongFilesIsReplaced(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newComparedCluster(t, idleSnapshots)
		_, follower, _ := c.roles(1)
		c.forgeFiles(map[message.NodeID]string{follower: wrongBalance})
		c.cutAllLinks(false)
		c.Wait("the replacement", func() bool { return c.reached(follower, message.Replaced) })
		c.expectEverywhere(rightBalance)
	})
}

// With one against one, nobody knows who is right, but a reload removes damage that is only in memory.
func TestTieEndsWithAReload(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newComparedCluster(t, message.Thresholds{CompareMS: 2000})
		leader, follower, third := c.roles(1)
		c.Kill(third)
		c.forge(leader, wrongBalance)
		c.Wait("the repair", func() bool { return c.reached(leader, message.Reloaded) })
		c.Wait("a read", func() bool {
			got, err := c.read()
			if err == nil && got != rightBalance {
				t.Fatalf("a client read %q", got)
			}
			return err == nil
		})
		if c.stored(leader) != rightBalance || c.stored(follower) != rightBalance {
			t.Errorf("the owners have %q and %q", c.stored(leader), c.stored(follower))
		}
	})
}

func TestReturningOwnerEndsADispute(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newComparedCluster(t, idleSnapshots)
		leader, follower, third := c.roles(1)
		c.forgeFiles(map[message.NodeID]string{follower: wrongBalance})
		c.Kill(third)
		c.cutAllLinks(false)
		c.awaitDispute(leader, follower)
		if c.stored(leader) != rightBalance || c.stored(follower) != wrongBalance {
			t.Fatalf("the owners have %q and %q", c.stored(leader), c.stored(follower))
		}

		c.Ready(c.Restart(third))
		c.Wait("the replacement", func() bool { return c.reached(follower, message.Replaced) })
		c.Wait("the end of the dispute", func() bool { return c.reached(leader, message.Reloaded) })
		c.expectEverywhere(rightBalance)
	})
}

// The test follows verdict.Advice. The first new replica copies the leader, and must not outvote the remaining owner (VERDICT2).
func TestAdviceEndsADisputeOfAllOwners(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newComparedCluster(t, idleSnapshots)
		texts := map[message.NodeID]string{0: "balance=7000", 1: "balance=8000", 2: wrongBalance}
		c.forgeFiles(texts)
		c.cutAllLinks(false)
		c.awaitDispute(0, 1, 2)
		leader, first, second := c.roles(1)
		wipe := func(n message.NodeID) {
			c.Kill(n)
			c.Wait("the wipe", func() bool { return c.Wipe(c.ctx, n) == nil })
			c.Restart(n)
			c.Wait("the copy", func() bool { return c.stored(n) == texts[leader] })
			c.WaitDirectory("the promotion", func(d *message.Directory) bool { return !d.Company(0).Changing() && !d.Company(1).Changing() })
		}

		wipe(first)
		time.Sleep(3 * time.Second)
		c.awaitDispute(leader, second)
		if got := c.stored(second); got != texts[second] {
			t.Fatalf("the last owner has %q, want its own %q", got, texts[second])
		}
		wipe(second)
		c.expectEverywhere(texts[leader])
	})
}

// CROSSCHECK3. No round is due, so only the snapshot can find the damage. The leader would otherwise send it to the third owner, and
// the two would then outvote the intact one.
func TestSnapshotDoesNotSpreadDamage(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newComparedCluster(t, message.Thresholds{RaftSnapshotEntries: 40, CompareMS: 3_600_000})
		leader, _, third := c.roles(1)
		c.Kill(third)
		c.forge(leader, wrongBalance)
		for range 130 {
			c.write("busy", c.at+1024)
		}

		c.Ready(c.Restart(third))
		c.Wait("the third owner's copy", func() bool { return c.Replica(third, 1).Copied().Index > 0 })
		c.awaitApplied(1)
		if got := c.stored(third); got != rightBalance {
			t.Fatalf("the returning owner has %q", got)
		}
		c.expectEverywhere(rightBalance)
	})
}

// The owners take their snapshots at about the same entries, so one round serves all three.
func TestSnapshotsShareRounds(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const snapshots, entries = 5, 40
		c := newComparedCluster(t, message.Thresholds{RaftSnapshotEntries: entries, CompareMS: 3_600_000})
		for range snapshots * entries {
			c.write("busy", c.at+1024)
			time.Sleep(time.Millisecond)
		}
		for n := range c.Nodes {
			rounds, givenUp := c.counter(n, "comparisons"), c.counter(n, "raft_snapshots_unconfirmed")
			if rounds < snapshots-1 || rounds > 2*snapshots || givenUp > 0 {
				t.Errorf("node %s has made %d rounds for %d snapshots, and given up %d", n, rounds, snapshots, givenUp)
			}
		}
	})
}

// Nodes of the previous release would stop at a COMPARE.
func TestPreviousFormatIsNotCompared(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := &comparedCluster{ctx: t.Context()}
		often := func(s *message.Settings) { s.Thresholds = message.Thresholds{RaftSnapshotEntries: 20, CompareMS: 1} }
		c.Cluster = testcluster.Start(t, testcluster.Config{
			Nodes:    3,
			Supports: message.PreviousFormat,
			Options:  []testcluster.Option{testcluster.Companies(1), testcluster.Format(message.PreviousFormat), often},
		})
		c.at = testcluster.Must[message.Allocation](t)(c.Heap().Malloc(c.ctx, 4096)).Address
		for range 50 {
			c.write("busy", c.at)
			time.Sleep(20 * time.Millisecond)
		}
		for n := range c.Nodes {
			if rounds := c.counter(n, "comparisons"); rounds > 0 {
				t.Errorf("node %s has made %d rounds", n, rounds)
			}
		}
	})
}

// A replacement would only copy the leader, so a disputed company keeps the owner that can break the tie.
func TestDisputeKeepsADeadOwner(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newComparedCluster(t, idleSnapshots, testcluster.ReplaceAfter(20*time.Second))
		leader, follower, third := c.roles(1)
		c.forgeFiles(map[message.NodeID]string{follower: wrongBalance})
		c.cutAllLinks(false)
		c.Kill(third)
		c.awaitDispute(leader, follower)
		c.Ready(c.Join(1))
		time.Sleep(30 * time.Second)

		c.Ready(c.Restart(third))
		c.expectEverywhere(rightBalance)
	})
}
