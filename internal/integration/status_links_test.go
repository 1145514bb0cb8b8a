package integration_test

import (
	"testing"

	"dmalloc/internal/testing/testcluster"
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
