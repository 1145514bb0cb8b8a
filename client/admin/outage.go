package admin

import (
	"context"
	"slices"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/hold"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// StatusForListing is Status for a command of the shell that is about to list something. The listing learns from the report which
// companies and nodes are down, so that none of its requests waits to find that out.
func (ac AdminClient) StatusForListing(ctx context.Context) (health.Report, error) {
	const overdue = false
	report, found, err := ac.findOutage(ctx, overdue)
	listing.From(ctx).Adopt(found)
	return report, err
}

// findOutage asks all nodes for their status, and returns the outage that it shows.
func (ac AdminClient) findOutage(ctx context.Context, overdue bool) (health.Report, listing.Outage, error) {
	d := ac.rpc.Directory()
	// Setting the same directory again lets the transport redial at once, so that a node that has just restarted counts as
	// reachable.
	ac.rpc.SetDirectory(d)
	report, err := ac.Status(ctx)
	if err != nil {
		return report, listing.Outage{}, err
	}
	return report, ac.outageIn(report, d, overdue), nil
}

// outageIn returns the companies that cannot elect a leader and, if overdue is set, also those that have not done so. d is the
// directory from before the report.
func (ac AdminClient) outageIn(report health.Report, d *message.Directory, overdue bool) listing.Outage {
	// Distrust the report if the client may have used old addresses: if no node answers although some may be running, or if the
	// directory has changed.
	mayRun := func(n health.Node) bool { return n.State != "paused" && n.State != "dead" }
	unexplainedSilence := report.Cluster.Answering == 0 && slices.ContainsFunc(report.Nodes, mayRun)
	if unexplainedSilence || ac.rpc.Directory().Epoch != d.Epoch {
		return listing.Outage{}
	}

	found := listing.Outage{Companies: map[message.CompanyID]error{}}
	for _, n := range report.Nodes {
		if !n.Answers {
			found.Nodes = append(found.Nodes, n.ID)
		}
	}

	cuts := health.CutBy(report.Faults, len(d.Nodes)) // the links that injected faults have cut
	for _, c := range report.Companies {
		missing := func(n message.NodeID) bool { return slices.Contains(c.Missing, n) }
		answering := slices.DeleteFunc(slices.Clone(c.Owners), missing)
		// The company cannot start without the directory, which this loop has already found to be down.
		awaitsLostDirectory := c.Why == health.AwaitsDirectory && found.Companies[rpc.DirectoryCompany] != nil
		var why string
		switch {
		case 2*len(answering) <= len(c.Owners):
			why = rpc.NoMajority(c.Owners, c.Missing)
		case len(health.MayLead(answering, len(c.Owners), cuts)) == 0:
			why = "an injected fault separates its owners"
		case overdue && c.Leader == nil && c.Why == health.Held:
			found.Companies[c.ID] = hold.Refuse(message.Unavailable, c.ID, hold.NoLeader, "")
			continue
		case awaitsLostDirectory, overdue && c.Leader == nil:
			why = "it has no leader"
		default:
			continue
		}
		found.Companies[c.ID] = message.Errorf(message.Unavailable, "company %s is unavailable: %s; run `status` to see what to repair", c.ID, why)
	}
	return found
}

// FindOutage implements rpc.Config.FindOutage.
func FindOutage(ctx context.Context, ac AdminClient, overdue bool) listing.Outage {
	_, found, _ := ac.findOutage(ctx, overdue) // after an error, it has found nothing
	return found
}
