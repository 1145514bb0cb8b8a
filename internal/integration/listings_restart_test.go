package integration_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/listing"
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
