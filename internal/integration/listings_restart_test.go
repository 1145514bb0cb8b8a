package integration_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A node that restarts while the directory is down leads its companies, but may not serve them. Status and listings must say so.
func TestListingOmitsCompanyThatAwaitsDirectory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 2, testcluster.Companies(2), func(s *message.Settings) { s.Replicas = 1 })
		c.Kill(0, 1)
		n := c.StartOn(1, c.Listen())
		c.Wait("node 1 leads a company", func() bool {
			return slices.ContainsFunc(n.Status().Replicas, func(r message.ReplicaStatus) bool { return r.Company != 0 && r.Leader != nil })
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		report, err := n.Heap().Status(ctx)
		if err != nil || !slices.ContainsFunc(report.Companies, func(c health.Company) bool { return c.Why == health.AwaitsDirectory }) {
			t.Fatalf("%+v, %v", report.Companies, err)
		}
		ctx, end := listing.Begin(ctx)
		defer end()
		if _, err := n.Heap().Table(ctx, 0, 10); err != nil || len(listing.From(ctx).Gaps().Missing) != 2 {
			t.Fatalf("%+v, %v", listing.From(ctx).Gaps(), err)
		}
	})
}

// The survey never ends. The listing must still name the first company, and read the second.
func TestListingOmitsCompanyWithoutSurvey(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 2, testcluster.Companies(2), func(s *message.Settings) { s.Replicas = 1 })
		h := c.Dial(1)
		c.Kill(0)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		ctx, end := listing.Begin(ctx)
		defer end()
		l := listing.From(ctx)
		l.Survey(func(ctx context.Context) listing.Outage { <-ctx.Done(); return listing.Outage{} })
		if _, err := h.Table(ctx, 0, 10); err != nil || !slices.Equal(l.Gaps().Missing, []message.CompanyID{1}) {
			t.Fatalf("%+v, %v", l.Gaps(), err)
		}
	})
}

// A leader that may not serve must make way for an owner that may.
func TestLeaderThatAwaitsDirectoryHandsOver(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 6, testcluster.Companies(2)) // nodes 0 to 4 own the directory, and 3 to 5 own company 2
		h := c.Dial(3)
		c.Kill(0, 1, 2, 5)
		n := c.Restart(5)
		c.Wait("node 5 to lead", func() bool { return h.Lead(t.Context(), 2, 5) == nil })
		c.Wait("another owner to lead", func() bool {
			leader := n.Status().Replicas[0].Leader
			return leader != nil && *leader != 5
		})
	})
}
