package integration_test

import (
	"slices"
	"testing"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Two followers that cannot reach each other could not replace their leader.
func TestStatusSeesACutBetweenFollowers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3, testcluster.Companies(1)), t.Context()
		h := c.Dial(0)
		tolerates := func(n int) func() bool {
			return func() bool {
				s := ok(h.Status(ctx))(t)
				for _, x := range s.Companies {
					if x.Leader == nil || *x.Leader != 0 {
						return false
					}
				}
				return s.Cluster.Tolerates == n
			}
		}
		ok(h.LeadAll(ctx, 0))(t)
		c.Wait("node 0 to lead", tolerates(1))
		c.Network.Block(c.Host(1), c.Host(2), true)
		c.Wait("the cut to show", tolerates(0))
		c.Network.Block(c.Host(1), c.Host(2), false)
		c.Wait("the repair to show", tolerates(1))
	})
}

// An election must not hide an owner whose messages have been lost for a long time.
func TestStatusSeesACutAfterAnElection(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3, testcluster.Companies(1)), t.Context()
		h := c.Dial(1)
		ok(h.LeadAll(ctx, 1))(t)
		c.Network.Block(c.Host(0), c.Host(1), true)
		c.Network.Block(c.Host(0), c.Host(2), true)
		c.Wait("the cut to show", func() bool {
			s := ok(h.Status(ctx))(t)
			return s.Nodes[0].Detector == "dead" && len(s.Companies[1].CutOff) == 1
		})
		ok(h.LeadAll(ctx, 2))(t)
		if s := ok(h.Status(ctx))(t); len(s.Companies[1].CutOff) != 1 {
			t.Errorf("%+v", s.Companies)
		}
	})
}

// The node's roll call goes on, because it finds no leader. That is no long work that would excuse its silence.
func TestStatusSaysThatARestartedNodeIsCutOff(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Companies(1))
		ctx, h := t.Context(), c.Dial(0)
		check(t, h.Lead(ctx, 1, 2))
		c.Stop(1)
		ok(h.Malloc(ctx, 8))(t)
		c.Nodes[2].SetFaults(faults.View{Links: map[message.NodeID]faults.Link{1: {Cut: true}}})
		c.Restart(1)

		time.Sleep(4 * time.Second)
		if company := ok(h.Status(ctx))(t).Companies[1]; !slices.Contains(company.CutOff, 1) {
			t.Errorf("status says %q, and node 1 says %q; want it to be cut off", company.Why, c.Nodes[1].Status().Work)
		}
	})
}
