package rpc

import (
	"context"
	"time"

	"dmalloc/internal/command/listing"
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
	cl, l := r.client, r.intent.listing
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
	overdue := limited && time.Since(r.begin) > max(cl.electionGrace(), 4*time.Until(deadline))
	l.Survey(func(ctx context.Context) listing.Outage { return cl.Config.FindOutage(ctx, overdue) })
}
