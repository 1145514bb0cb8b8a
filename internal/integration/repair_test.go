package integration_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/repair"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// repairFixture is a cluster with one company, in which a block holds accountText.
type repairFixture struct {
	*testcluster.Cluster
	t       *testing.T
	conn    *client.Conn
	address message.Addr
}

const accountText = "balance=1000"

var errInjected = &integrity.Damage{What: "a part that the test has chosen"}

func newRepairFixture(t *testing.T, nodes int, options ...testcluster.Option) *repairFixture {
	c := testcluster.New(t, nodes, append(options, testcluster.Companies(1))...)
	a := &repairFixture{Cluster: c, t: t, conn: c.Dial(0)}
	a.address = ok(a.conn.Malloc(t.Context(), 100))(t).Address
	ok(a.conn.WriteAt(t.Context(), []byte(accountText), a.address))(t)
	// An append rewrites the last block of a log, which would undo damage there.
	filler := ok(a.conn.Malloc(t.Context(), 64<<10))(t)
	ok(a.conn.WriteAt(t.Context(), bytes.Repeat([]byte{1}, 64<<10), filler.Address))(t)
	time.Sleep(time.Second) // the followers apply it
	return a
}

// leader waits until a running node leads a company, and returns it.
func (a *repairFixture) leader(id message.CompanyID) (leader message.NodeID) {
	a.t.Helper()
	a.Wait("a leader", func() bool {
		for leader = range a.Nodes {
			if r := a.Replica(leader, id); r != nil && r.Leads() {
				return true
			}
		}
		return false
	})
	return leader
}

// followers returns the other two nodes of a cluster of three.
func (a *repairFixture) followers() (message.NodeID, message.NodeID) {
	leader := a.leader(1)
	return (leader + 1) % 3, (leader + 2) % 3
}

// checkServed checks that a client reads the text, and can write behind it.
func (a *repairFixture) checkServed() {
	a.t.Helper()
	got := make([]byte, len(accountText))
	check(a.t, a.conn.ReadAt(a.t.Context(), got, a.address))
	if string(got) != accountText {
		a.t.Fatalf("read %q, want %q", got, accountText)
	}
	ok(a.conn.WriteAt(a.t.Context(), []byte("x"), a.address+50))(a.t)
}

// checkIntact checks that a node's own replica has the text.
func (a *repairFixture) checkIntact(id message.NodeID) {
	a.t.Helper()
	m := message.New(message.READ)
	m.Address, m.Size = a.address, uint64(len(accountText))
	var got []byte
	check(a.t, a.Replica(id, 1).View(func(state owner.Machine) { got = state.Read(m).Data }))
	if string(got) != accountText {
		a.t.Errorf("node %s has %q, want %q", id, got, accountText)
	}
}

// awaitCase waits until a node's status lists the case with the given number as its last, in the given stage.
func (a *repairFixture) awaitCase(id message.NodeID, number uint64, stage message.RepairStage) (last message.Repair) {
	a.t.Helper()
	defer func() {
		if a.t.Failed() {
			a.t.Logf("the last case of node %s is %+v", id, last)
		}
	}()
	a.Wait("the stage "+string(stage), func() bool {
		for _, last = range a.Nodes[id].Status().Repairs {
		}
		return last.Number == number && last.Stage == stage
	})
	return last
}

// stateOf returns why a node's status lists its replica of company 1 as not serving.
func (a *repairFixture) stateOf(id message.NodeID) string {
	all := a.Nodes[id].Status().Replicas
	return all[slices.IndexFunc(all, func(r message.ReplicaStatus) bool { return r.Company == 1 })].State
}

// damageFiles applies damage to the matching files of a node's Raft directory.
func (a *repairFixture) damageFiles(id message.NodeID, pattern string, damage func(path string) error) {
	a.t.Helper()
	paths := ok(filepath.Glob(filepath.Join(a.Dir(id), "raft", "*", "*", pattern)))(a.t)
	if len(paths) == 0 {
		a.t.Fatalf("no file matches %s", pattern)
	}
	for _, path := range paths {
		check(a.t, damage(path))
	}
}

// flipNearStart flips a bit near the start of a file.
func flipNearStart(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	content[12] ^= 4
	return os.WriteFile(path, content, 0)
}

const (
	raftSnapshotFiles = "snapshot-part-*/snapshot-1-*/snapshot-*/*.gbsnap"
	raftLogFiles      = "tandb/node-1-*/*.log"
	raftManifestFiles = "tandb/node-1-*/MANIFEST-*"
)

func snapshotWhenIdle(s *message.Settings) { s.Thresholds.RaftIdleMS = 100 }

// OWNER23, OWNER25, REPAIR1
func TestDamagedLeaderIsReloaded(t *testing.T) {
	for name, nodes := range map[string]int{"three owners": 3, "one owner": 1} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			a := newRepairFixture(t, nodes)
			leader := a.leader(1)
			bystander := a.Replica(leader, 0)
			a.FlipByte(leader, a.address+8)

			a.checkServed()
			if r := a.awaitCase(leader, 1, message.Reloaded); r.Company != 1 || r.FoundBy != message.FoundByRead {
				t.Errorf("the case is %+v, want one of company 1 that a read has found", r)
			}
			a.checkIntact(leader)
			if a.Replica(leader, 0) != bystander {
				t.Error("the node's replica of the directory was restarted too")
			}
		})
	}
}

// The entry that meets the damage is executed once, and its client gets its result.
func TestWriteThatMeetsDamageSucceeds(t *testing.T) {
	for name, nodes := range map[string]int{"three owners": 3, "one owner": 1} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			a := newRepairFixture(t, nodes, snapshotWhenIdle)
			leader := a.leader(1)
			a.FlipByte(leader, a.address+8)

			ok(a.conn.WriteAt(t.Context(), []byte("y"), a.address+20))(t) // it reads nothing, and must not hide the damage
			ok(a.conn.FetchAdd(t.Context(), a.address+24, 1))(t)
			if r := a.awaitCase(leader, 1, message.Reloaded); r.FoundBy != message.FoundByWrite {
				t.Errorf("the damage was found by a %s, want a write", r.FoundBy)
			}
			got := make([]byte, 25)
			check(t, a.conn.ReadAt(t.Context(), got, a.address))
			if !bytes.HasPrefix(got, []byte(accountText)) || got[20] != 'y' || got[24] != 1 {
				t.Errorf("read %q", got)
			}
		})
	}
}

func TestVerifySaysWhyADamagedOwnerWasNotCompared(t *testing.T) {
	testcluster.Subtest(t, "follower", func(t *testing.T) {
		a := newRepairFixture(t, 3)
		damaged, _ := a.followers()
		a.FlipByte(damaged, a.address+8)

		const all = false
		v := ok(a.Heap().Verify(t.Context(), 1, all))(t)[0]
		want := fmt.Sprintf("node %s: not compared, because damage was found in its replica, which is not repaired yet (see `status`)", damaged)
		if v.Missing != want || len(v.Owners) != 2 {
			t.Errorf("the result is %+v, want two equal owners and %q", v, want)
		}
	})
}

func TestScrubFindsDamageInAFollower(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newRepairFixture(t, 3, func(s *message.Settings) { s.Thresholds.ScrubMS = 200 })
		follower, _ := a.followers()
		a.FlipByte(follower, a.address+8)
		if r := a.awaitCase(follower, 1, message.Reloaded); r.FoundBy != message.FoundByScrub {
			t.Errorf("the damage was found by a %s, want the scrub", r.FoundBy)
		}
		a.checkIntact(follower)
	})
}

func TestDamagedDirectoryIsReloaded(t *testing.T) {
	for name, nodes := range map[string]int{"three owners": 3, "one owner": 1} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			a := newRepairFixture(t, nodes)
			ok(a.conn.MallocNamed(t.Context(), 8, "before"))(t)
			leader := a.leader(0)
			a.ExpectDamage(leader)
			a.Replica(leader, 0).Withdraw(message.FoundByScrub, errInjected)

			ok(a.conn.MallocNamed(t.Context(), 8, "after"))(t)
			a.awaitCase(leader, 1, message.Reloaded)
			if _, err := a.conn.MallocNamed(t.Context(), 8, "before"); err == nil {
				t.Error("the directory has forgotten a name")
			}
		})
	}
}

func TestDamagedLeaderIsReloadedWhileAnotherOwnerIsDown(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newRepairFixture(t, 3)
		leader := a.leader(1)
		down, _ := a.followers()
		a.conn = a.Dial(leader)
		a.Kill(down)
		a.FlipByte(leader, a.address+8)

		a.checkServed()
		a.awaitCase(leader, 1, message.Reloaded)
		a.checkIntact(leader)
	})
}

func TestReplicaWithDamagedFilesIsReplaced(t *testing.T) {
	slow.Thorough(t)
	for name, row := range map[string]struct {
		files  string
		damage func(path string) error
	}{
		"flipped snapshot": {raftSnapshotFiles, flipNearStart},
		"missing snapshot": {raftSnapshotFiles, os.Remove},
		"flipped log":      {raftLogFiles, flipNearStart},
		"empty log":        {raftLogFiles, func(path string) error { return os.Truncate(path, 0) }},
		"flipped manifest": {raftManifestFiles, flipNearStart},
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			a := newRepairFixture(t, 3, func(s *message.Settings) {
				if row.files == raftSnapshotFiles {
					snapshotWhenIdle(s)
				}
			})
			leader := a.leader(1)
			old := a.Replica(leader, 1).Replica
			a.damageFiles(leader, row.files, row.damage)
			a.FlipByte(leader, a.address+8)

			a.checkServed()
			a.awaitCase(leader, 1, message.Replaced)
			if a.Replica(leader, 1).Replica == old {
				t.Errorf("the replica still has the ID %d", old)
			}
			a.checkIntact(leader)

			// No damaged file is left, and the new replica votes.
			a.Kill(leader)
			a.Ready(a.Start(leader))
			a.Kill((leader + 1) % 3)
			a.conn = a.Dial(leader)
			a.checkServed()
		})
	}
}

// REPAIR2
func TestReplacementWaitsForAMajority(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newRepairFixture(t, 3)
		damaged, down := a.followers()
		old := a.Replica(damaged, 1).Replica
		a.Kill(down)
		a.damageFiles(damaged, raftLogFiles, flipNearStart)
		a.ExpectDamage(damaged)
		a.Replica(damaged, 1).Withdraw(message.FoundByScrub, errInjected)

		a.awaitCase(damaged, 1, message.Unrepaired)
		time.Sleep(5 * time.Second)
		if c := ok(a.Heap().Directory(t.Context()))(t).Company(1); c.Changing() || a.Replica(damaged, 1).Replica != old {
			t.Fatalf("the replacement has begun without a majority: %+v", c.Owners)
		}
		if state := a.stateOf(damaged); !strings.Contains(state, "damaged") {
			t.Errorf("the state of the withdrawn replica is %q", state)
		}

		a.Start(down)
		a.awaitCase(damaged, 1, message.Replaced)
		a.checkIntact(damaged)
	})
}

// REPAIR3, REPAIR4
func TestOnlyAReplicaThatIsOutvotedTwiceIsReplaced(t *testing.T) {
	for name, id := range map[string]message.CompanyID{"heap": 1, "directory": 0} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			a := newRepairFixture(t, 3)
			a.ExpectDamage(2)
			repairs := testcluster.Private[*repair.Service](a.Nodes[2])
			// Each withdrawal must precede the comparison that follows a reload, which would find the replica intact.
			unconfirm := func() {
				defer testcluster.Lock(repairs)()
				*testcluster.Field[bool](repairs, "histories", id, "unconfirmed") = true
			}

			a.Replica(2, id).Withdraw(message.FoundByComparison, errInjected)
			a.awaitCase(2, 1, message.Reloaded)
			unconfirm()
			a.Replica(2, id).WithdrawInDoubt(errInjected)
			a.awaitCase(2, 2, message.Reloaded)
			unconfirm()
			a.Replica(2, id).Withdraw(message.FoundByComparison, errInjected)
			a.awaitCase(2, 3, message.Replaced)
			a.checkServed()
		})
	}
}

// OWNER25
func TestStuckLeaderResigns(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newRepairFixture(t, 3)
		stuck := a.leader(1)
		release := make(chan struct{})
		block := func(id message.CompanyID, _ *company.Applied) {
			if id == 1 {
				<-release
			}
		}
		synctest.Wait()
		hooks := testcluster.Field[[]func(message.CompanyID, *company.Applied)](a.Nodes[stuck], "services", "applied")
		*hooks = append(*hooks, block)
		unblock := sync.OnceFunc(func() { close(release) })
		defer unblock()

		ok(a.conn.WriteAt(t.Context(), []byte("z"), a.address+60))(t)
		time.Sleep(10 * time.Second)
		if a.leader(1) == stuck || !strings.Contains(a.stateOf(stuck), "stuck") {
			t.Errorf("node %s leads, and the stuck node %s has the state %q", a.leader(1), stuck, a.stateOf(stuck))
		}
		a.checkServed()

		unblock()
		a.Wait("the replica serves again", func() bool { return a.stateOf(stuck) == "" })
	})
}

// OWNER24: no proposal gets the results of a replayed entry, and each request counts once.
func TestReloadsUnderLoadLoseNothing(t *testing.T) {
	for name, nodes := range map[string]int{"three owners": 3, "one owner": 1} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			a := newRepairFixture(t, nodes)
			const writers, each = 4, 60
			var mu sync.Mutex
			addresses := map[message.Addr]bool{}
			var all sync.WaitGroup
			for range writers {
				all.Go(func() {
					for range each {
						x, err := a.conn.Malloc(t.Context(), 16)
						if err != nil {
							t.Error(err)
							return
						}
						mu.Lock()
						addresses[x.Address] = true
						mu.Unlock()
						time.Sleep(20 * time.Millisecond)
					}
				})
			}

			cases := map[message.NodeID]uint64{}
			for i := range 4 {
				time.Sleep(100 * time.Millisecond)
				leader := a.leader(1)
				a.ExpectDamage(leader)
				a.Replica(leader, 1).Withdraw(message.FoundByScrub, &integrity.Damage{What: fmt.Sprint("part ", i)})
				cases[leader]++
				a.awaitCase(leader, cases[leader], message.Reloaded)
			}
			all.Wait()

			count := a.Replica(a.leader(1), 1).Status().Count - 2 // without the fixture's own
			if len(addresses) != writers*each || count != writers*each {
				t.Errorf("%d allocations got %d addresses, and the company has %d", writers*each, len(addresses), count)
			}
		})
	}
}
