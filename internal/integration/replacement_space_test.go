package integration_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// fillTo fills every company to about a percentage of its capacity, and returns the blocks.
func fillTo(t *testing.T, h *client.Conn, percent uint64) (kept []message.Allocation) {
	fillWithMiB(t, h)
	companies := ok(h.Companies(t.Context()))(t)
	for _, a := range ok(h.Table(t.Context(), 0, 10_000))(t) {
		id, _ := a.Address.Company()
		c := &companies[id]
		if c.Used*100 <= c.Capacity*percent {
			kept = append(kept, a)
			continue
		}
		check(t, h.Free(t.Context(), a.Address))
		c.Used -= a.Size
	}
	return kept
}

// countOwned returns the number of replicas of companies that some nodes have.
func countOwned(d *message.Directory, nodes ...message.NodeID) (n int) {
	for _, c := range d.Companies[1:] {
		for _, owner := range c.OwnerNodes() {
			if slices.Contains(nodes, owner) {
				n++
			}
		}
	}
	return n
}

// expectSpace fails if a node stores more than its memory, or if a company has no space for new data.
func expectSpace(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	for id, n := range c.Nodes {
		var stored uint64
		for _, r := range n.Status().Replicas {
			stored += r.Used
			if r.Company != 0 && r.Room < 64<<10 {
				t.Errorf("company %s has %d bytes free on node %s, want space for new data", r.Company, r.Room, id)
			}
		}
		if stored > c.Settings.Memory {
			t.Errorf("node %s stores %d bytes, want at most its memory of %d", id, stored, c.Settings.Memory)
		}
	}
}

func expectWarning(t *testing.T, h *client.Conn, state health.State, want string) {
	t.Helper()
	s := ok(h.Status(t.Context()))(t)
	if s.State != state || !strings.Contains(strings.Join(s.Warnings, "\n"), want) {
		t.Errorf("`status` says %q with the warnings %q, want %s with %q", s.Verdict, s.Warnings, state, want)
	}
}

func TestDeadZoneIsReplacedAsFarAsTheDataFits(t *testing.T) {
	slow.Thorough(t)
	for _, memory := range []uint64{64 << 20, 640 << 20} {
		t.Run(message.FormatSize(memory), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) { loseZoneOfFilledHeap(t, memory) })
		})
	}
}

func loseZoneOfFilledHeap(t *testing.T, memory uint64) {
	zones := strings.Fields("a a b b c c")
	settings := func(s *message.Settings) {
		s.Zones = zones
		s.Memory = memory
	}
	c := testcluster.Start(t, testcluster.Config{
		Nodes:   6,
		Options: []testcluster.Option{settings, testcluster.ReplaceAfter(2 * time.Second)},
		Node: func(cfg *node.Config) {
			for id := range cfg.Hosts {
				cfg.Hosts[id] = fmt.Sprint("host", id)
			}
			cfg.Host = cfg.Hosts[cfg.ID]
			cfg.Zone = zones[cfg.ID]
		},
	})
	h := c.Dial(0)
	blocks := fillTo(t, h, 66)
	expectWarning(t, h, health.Healthy, "if zone a fails, its replicas will not all fit")

	c.Kill(4, 5)
	c.WaitDirectory("the replacements that fit", func(d *message.Directory) bool { return countOwned(d, 4, 5) <= 2 })
	time.Sleep(15 * time.Second)
	expectSpace(t, c)
	expectWarning(t, h, health.Degraded, "bring back nodes 4,5, add a node or delete data")

	for i := 0; i < len(blocks); i += 3 {
		check(t, h.Free(t.Context(), blocks[i].Address))
	}
	c.WaitDirectory("the other replacements", func(d *message.Directory) bool { return countOwned(d, 4, 5) == 0 })
	time.Sleep(2 * time.Second)
	expectSpace(t, c)
}

// The planner needs the usage of every company that shares a node with the new replica.
func TestCompanyWithoutAMajorityDoesNotBlockOtherRepairs(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5, testcluster.ReplaceAfter(2*time.Second))
		fillTo(t, c.Dial(0), 30)
		c.Kill(3, 4)
		d := c.WaitDirectory("the repair of the companies with a majority", func(d *message.Directory) bool { return countOwned(d, 3, 4) == 4 })
		for _, x := range d.Companies[1:] {
			if x.Need != 0 {
				t.Errorf("company %s has a recorded need of %d bytes, want equal shares", x.ID, x.Need)
			}
		}
	})
}

func TestSmallNodeGetsOnlyWhatFits(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		h := c.Dial(0)
		fillTo(t, h, 70)
		c.Memory = 20 << 20
		c.Join(1)
		time.Sleep(15 * time.Second)
		for _, x := range ok(h.Companies(t.Context()))(t)[1:] {
			if x.Room < 1<<20 {
				t.Errorf("company %s uses %d of %d bytes, want space for new data", x.ID, x.Used, x.Capacity)
			}
		}
	})
}
