package client

import (
	"context"
	"slices"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/command/hold"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A listing is a command that returns a partial result if some companies are down (package listing). When one of its reads finds
// no leader, the client starts a survey: it asks all nodes for their status, to find the companies that cannot elect a leader.
// The listing's reads from those companies then fail at once, instead of using up its time.

// runListed runs a read of a listing, and tells the listing whether the company was available, because a survey can miss an
// outage.
func (r *request) runListed(ctx context.Context) result {
	end := r.runWithTimeToSpare(ctx)
	unavailable := message.CodeOf(end.err) == message.Unavailable && !r.clusterReplaced()
	r.intent.listing.NoteRead(r.route.company, !unavailable)
	return end
}

// runWithTimeToSpare is run, but gives up on an unavailable company after nine tenths of the time, so that the listing can still
// ask the other companies. A company that only seems slow gets the rest of the time as well.
func (r *request) runWithTimeToSpare(ctx context.Context) result {
	ctx, cancel := wait.Step(ctx) // applies the caller's timeout for a single request, if there is one
	defer cancel()
	if deadline, limited := ctx.Deadline(); limited {
		early, cancel := context.WithTimeout(ctx, time.Until(deadline)/10*9)
		defer cancel()
		end := r.run(early)
		if message.CodeOf(end.err) != message.Timeout {
			return end
		}
		r.gaveUp = false // Timeout, unlike Unavailable, means that the company may only be slow, so the request goes on
	}
	return r.run(ctx)
}

// knownOutage returns an error if the request is a read of a listing, and a survey has found that its company cannot serve.
func (r *request) knownOutage() error {
	if r.outcome.logged {
		return nil
	}
	return r.intent.listing.Outage().Companies[r.route.company] // the outage of a nil listing is empty
}

// suspectOutage starts a survey if the request belongs to a listing, and its last round found no leader.
func (r *request) suspectOutage(ctx context.Context) {
	h, l := r.h, r.intent.listing
	if l == nil {
		return
	}
	// If every owner has answered, and only a lease or a transaction is in the way, the company works.
	locked := r.outcome.leased || r.outcome.blocked.code == message.Timeout
	if locked && len(r.route.silent) == 0 {
		return
	}

	// An election may never end, as when disks have failed. It is overdue once four fifths of the time have passed, and the last
	// fifth is kept for the other companies.
	deadline, limited := ctx.Deadline()
	overdue := limited && time.Since(r.begin) > max(h.electionGrace(), 4*time.Until(deadline))
	l.Survey(func(ctx context.Context) listing.Outage {
		_, found, _ := h.findOutage(ctx, overdue) // after an error, it has found nothing
		return found
	})
}

// StatusForListing is Status for a command of the shell that is about to list something. The listing learns from the report which
// companies and nodes are down, so that none of its requests waits to find that out.
func (h *Heap) StatusForListing(ctx context.Context) (health.Report, error) {
	report, found, err := h.findOutage(ctx, false)
	listing.From(ctx).Adopt(found)
	return report, err
}

// findOutage asks all nodes for their status, and returns the outage that it shows.
func (h *Heap) findOutage(ctx context.Context, overdue bool) (health.Report, listing.Outage, error) {
	d := h.directory()
	// Setting the same directory again lets the transport redial at once, so that a node that has just restarted counts as
	// reachable.
	h.setDirectory(d)
	report, err := h.Status(ctx)
	if err != nil {
		return report, listing.Outage{}, err
	}
	return report, h.outageIn(report, d, overdue), nil
}

// outageIn returns the companies that cannot elect a leader and, if overdue is set, also those that have not done so. d is the
// directory from before the report.
func (h *Heap) outageIn(report health.Report, d *message.Directory, overdue bool) listing.Outage {
	// Distrust the report if the client may have used old addresses: if no node answers although some may be running, or if the
	// directory has changed.
	mayRun := func(n health.Node) bool { return n.State != "paused" && n.State != "dead" }
	unexplainedSilence := report.Cluster.Answering == 0 && slices.ContainsFunc(report.Nodes, mayRun)
	if unexplainedSilence || h.directory().Epoch != d.Epoch {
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
		awaitsLostDirectory := c.Why == health.AwaitsDirectory && found.Companies[directoryCompany] != nil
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

// mayMatch reports whether a listing of allocations may miss some if it skips the company home, which is unavailable.
//
// The function only is the listing's filter, and nil selects all companies. The listing wants each allocation that has a block in
// a selected company. But an allocation that spans companies is listed only by its home, the company of its first block. So even
// if home is not selected, mayMatch must ask the selected companies whether they store a block whose home it is.
func (h *Heap) mayMatch(ctx context.Context, home message.CompanyID, only func(message.Company) bool) bool {
	d := h.directory()
	if c := d.Company(home); only == nil || c == nil || only(*c) {
		return true
	}
	return slices.ContainsFunc(d.Companies[1:], func(c message.Company) bool {
		if !only(c) {
			return false
		}
		// A TABLE with a block asks for the number of extents in c whose home is the block's company.
		m := message.New(message.TABLE)
		m.Address = c.Base
		m.Value = 1 // list as few allocations as possible
		m.Blocks = []message.Block{{Company: home}}
		a, err := rpc.Ask(ctx, caller{h}, c.ID, m)
		return err != nil || len(a.Blocks) == 0 || a.Blocks[0].Size > 0 // Size is that number
	})
}
