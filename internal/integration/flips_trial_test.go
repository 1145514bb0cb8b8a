//go:build long && !race

package integration_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/testing/bitflip"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// A trial fills a cluster of three nodes, and flips one bit of one owner's state while a client keeps writing. The damaged owner
// leads, or is made to, so that it is the one that answers. A client then reads everything at once, before a scrub could help,
// changes much of it, and reads everything again. The scrub and the comparison of owners keep their default periods.

// flipSituation is what else happens around a flip.
type flipSituation int

const (
	leaderIsHit     flipSituation = iota
	followerIsHit                 // and takes over afterward
	followerIsDown                // and then catches up from a Raft snapshot
	snapshotIsTaken               // of the heap, right after the flip
	flipSituations
)

// flipChoice says how a seed chooses its bit. Most bits are in pages and keys, so chance alone would leave the small structures
// untested.
func flipChoice(seed int) string {
	if seed%2 == 0 {
		return "any bit"
	}
	return "any structure"
}

// quietTime is how long the cluster is left alone at the end, to find the damage that no request has met.
const quietTime = 150 * time.Second

type trial struct {
	*testcluster.Cluster
	random  *rand.Rand
	company message.CompanyID
	victim  message.NodeID
	model   *heapModel
}

func runFlipTrial(t *testing.T, seed int) {
	testcluster.Run(t, func(t *testing.T) {
		x := newTrial(t, seed)
		outcome, err := x.run(seed)
		fmt.Println(outcomeLine + string(outcome))
		if err != nil {
			t.Error(err)
		}
	})
}

func newTrial(t *testing.T, seed int) *trial {
	x := &trial{random: rand.New(rand.NewPCG(uint64(seed), 0)), company: 1, victim: 1}
	if x.random.N(5) == 0 {
		x.company = 0
	}

	frequentSnapshots := func(s *message.Settings) { s.Thresholds.RaftSnapshotEntries = 100 }
	x.Cluster = testcluster.Start(t, testcluster.Config{
		Nodes:   3,
		Options: []testcluster.Option{testcluster.Companies(1), frequentSnapshots},
		Node:    func(cfg *node.Config) { cfg.Settings.Cluster = strings.Clone(cfg.Settings.Cluster) }, // as in separate processes
	})
	x.ExpectDamage(0, 1, 2) // without a majority, intact owners reload too
	x.model = newHeapModel(x.Dial(0).Heap, x.random)
	check(t, x.model.fill(t.Context()))
	return x
}

// run flips the bit, and returns the outcome. An error describes a bad one.
func (x *trial) run(seed int) (flipOutcome, error) {
	ctx, cancel := context.WithTimeout(x.T.Context(), 10*time.Minute)
	defer cancel()
	if outcome, err := x.flipUnderLoad(ctx, seed); err != nil {
		return outcome, err
	}

	time.Sleep(quietTime)
	var repairs []message.Repair
	for _, n := range x.Nodes {
		repairs = append(repairs, n.Status().Repairs...)
	}
	if err := x.checkOwners(ctx, repairs); err != nil {
		return spread, err
	}
	if len(repairs) > 0 {
		return detected, nil
	}
	return harmless, nil
}

// flipUnderLoad is the part of a trial in which clients are active.
func (x *trial) flipUnderLoad(ctx context.Context, seed int) (flipOutcome, error) {
	const bystander = 2
	situation := flipSituation(seed/2) % flipSituations
	leader := x.victim
	if situation == followerIsHit {
		leader = bystander
	}
	check(x.T.(*testing.T), x.model.heap.Lead(ctx, x.company, leader))
	if situation == followerIsDown {
		x.Stop(bystander)
	}

	stopCounting := x.model.keepCounting(ctx)
	time.Sleep(20 * time.Millisecond)
	x.flip(seed)

	outcome, err := x.expose(ctx, situation)
	if countErr := stopCounting(); err == nil && countErr != nil {
		outcome, err = outcomeOf(countErr), countErr
	}
	if situation == followerIsDown {
		x.Ready(x.Restart(bystander))
	}
	return outcome, err
}

// expose gives the damaged owner every chance to answer wrongly.
func (x *trial) expose(ctx context.Context, situation flipSituation) (flipOutcome, error) {
	switch situation {
	case followerIsHit:
		if err := x.model.heap.Lead(ctx, x.company, x.victim); err != nil {
			return outage, err
		}
	case snapshotIsTaken:
		taken, err := x.model.heap.Snap(ctx, "")
		if err != nil {
			return outage, err
		}
		past, err := x.model.heap.Past(ctx, taken.ID)
		if err == nil {
			err = x.model.readData(client.WithPast(ctx, past))
		}
		if err != nil {
			return spread, fmt.Errorf("in the snapshot: %w", err)
		}
	}

	for _, step := range []func(context.Context) error{x.model.readAll, x.model.change, x.model.readAll} {
		if err := step(ctx); err != nil {
			return outcomeOf(err), err
		}
	}
	return "", nil
}

// outcomeOf classifies an error of the model. A refusal is a wrong answer too.
func outcomeOf(err error) flipOutcome {
	if code := message.CodeOf(err); code == message.Timeout || code == message.Unavailable {
		return outage
	}
	return wrongAnswer
}

// checkOwners checks that every repair is complete, that the owners are equal, and that what they have is right.
func (x *trial) checkOwners(ctx context.Context, repairs []message.Repair) error {
	for _, r := range repairs {
		if !r.Stage.Complete() {
			return fmt.Errorf("a repair has not finished: %+v", r)
		}
	}

	const allCompanies = true
	verified, err := x.model.heap.Verify(ctx, 0, allCompanies)
	if err != nil {
		return err
	}
	for _, v := range verified {
		if len(v.Owners) != len(x.Nodes) {
			return fmt.Errorf("the owners are not all equal: %+v", v)
		}
	}
	return x.model.readAll(ctx)
}

// notReplicaState lists what a company refers to, but shares with its node.
var notReplicaState = []string{".cfg.Arena", ".cfg.Thresholds"}

// flip flips a bit of the victim's state, of any kind: data, lengths, pointers and padding.
func (x *trial) flip(seed int) {
	err := x.Replica(x.victim, x.company).Alter(func(m owner.Machine) {
		var root any
		switch m := m.(type) {
		case *owner.Heap:
			root = m.Company
		case *owner.Directory:
			root = m.State
		}
		regions := bitflip.Regions(root, notReplicaState...)

		structures := map[string]bool{}
		for r := range regions {
			structures[x.structureOf(r)] = true
		}
		names := slices.Sorted(maps.Keys(structures))
		chosen := names[x.random.N(len(names))]
		eligible := func(r bitflip.Region) bool { return flipChoice(seed) == "any bit" || x.structureOf(r) == chosen }

		for {
			r, bit, _ := bitflip.Pick(x.random, regions, eligible)
			if r.Flip(bit) { // otherwise it is a constant of the program
				fmt.Println(structureLine + x.structureOf(r))
				fmt.Printf("%sbit %d of %s (%s)\n", bitLine, bit, r.Path, r.Kind)
				return
			}
		}
	})
	check(x.T.(*testing.T), err)
}

// structureOf names the field of the state machine that a region belongs to.
func (x *trial) structureOf(r bitflip.Region) string {
	field, _, _ := strings.Cut(strings.TrimPrefix(r.Path, "."), ".")
	if x.company == 0 {
		return "directory." + field
	}
	return "company." + field
}
