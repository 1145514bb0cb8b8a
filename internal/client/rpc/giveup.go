package rpc

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// giveUp returns the error of a request that has no final reply: whether it may have happened, and why it did not finish.
func (r *request) giveUp(ctx context.Context) error {
	r.gaveUp = true
	r.m.Attempt = r.currentAge() // Client.Again continues from this age

	o := &r.outcome
	if errors.Is(ctx.Err(), context.Canceled) {
		return r.giveUpCanceled()
	}
	if len(o.lagging) > 0 { // the change is committed, but must reach all owners and has not
		return r.giveUpLagging(ctx)
	}

	state := r.stateText()
	silent := r.route.silentNodes()
	var linkErr error // why the first silent node did not answer
	if len(silent) > 0 {
		linkErr = r.route.silent[silent[0]]
	}

	// The first case that applies names the reason. The more specific reasons come first.
	switch {
	case r.clusterReplaced():
		d := r.client.Directory()
		nodes := slices.Sorted(slices.Values(r.route.candidates(d)))
		return message.Errorf(message.Unavailable,
			"this client is connected to cluster %s, but another cluster now answers at the addresses of %s; %s; "+
				"restart the original nodes with their data directories, or connect again to use the new cluster",
			d.Settings.Cluster, Nodes(nodes), state)
	case errors.Is(linkErr, &message.Error{Code: message.Forbidden}):
		return message.Errorf(message.Unavailable,
			"node %s refuses this client's connection (%v); %s; connect again with valid credentials", silent[0], linkErr, state)
	case o.leased && o.uncertain: // a lease is in the way, and an earlier attempt may have been applied
		return message.Errorf(message.Timeout, "%s", leasedText(r.route.company, r.m, o.blockingLeases, state))
	case o.leased: // the code Leased promises that nothing was changed
		return message.Errorf(message.Leased, "%s", leasedText(r.route.company, r.m, o.blockingLeases, state))
	case o.overloaded && len(silent) == 0:
		return message.Errorf(message.Unavailable,
			"company %s is overloaded; %s; send fewer requests at once, or allow a longer timeout", r.route.company, state)
	case r.route.hasOnlyNode(): // only the lease holder could serve it
		return r.explainHold(r.giveUpHolder(ctx, state), state)
	}
	return r.explainHold(r.giveUpCompany(ctx, silent, state), state)
}

// giveUpCanceled is giveUp for a request that its caller has canceled.
func (r *request) giveUpCanceled() error {
	text := "canceled"
	switch {
	case len(r.outcome.lagging) > 0:
		text = "canceled; " + r.committedText()
	case r.outcome.uncertain:
		text = "canceled; the outcome is unknown"
	}
	return message.Errorf(message.Canceled, "%s", text)
}

// stateText tells the user what a request without a final reply has done.
func (r *request) stateText() string {
	switch r.m.Op {
	case message.SYNC:
		return "writes may still be cached on the node, or lost if it has crashed"
	case message.READ: // other reads do not say this, because a lookup may be the first step of a write
		return "nothing was read"
	case message.RESERVE: // only a commit turns a reservation into an allocation
		return "nothing was allocated"
	}
	if r.outcome.logged && r.outcome.uncertain {
		return "the outcome is unknown"
	}
	return "nothing was changed"
}

// giveUpCompany is giveUp for a request that any leader of the company could have served. It blames the cluster only with evidence:
// silent owners, or a whole round in which no owner took the request. state is the result of stateText.
func (r *request) giveUpCompany(ctx context.Context, silent []message.NodeID, state string) error {
	company := r.route.company
	var owners []message.NodeID
	if c := r.client.Directory().Company(company); c != nil {
		owners = c.OwnerNodes()
	}

	noMajority := len(owners) > 0 && 2*len(silent) >= len(owners)
	if noMajority {
		advice := r.client.Remedy(ctx, owners, CheckNodes(silent)) // the last argument is the advice if no fault is known
		return message.Errorf(message.Unavailable, "company %s is unavailable: %s; %s; %s",
			company, NoMajority(owners, silent), state, advice)
	}

	// A majority may be reachable, so explain the failure by the refusal that ended the last complete round.
	var why string
	switch blocked := r.outcome.blocked; blocked.code {
	case message.Done, message.Timeout: // no refusal, or only a wait for a transaction: more time may have been enough
		while := "waiting for company " + company.String()
		if reason := cmp.Or(blocked.text, silenceText(silent)); reason != "" {
			while += " (" + reason + ")"
		}
		advice := r.client.Remedy(ctx, owners, "")
		return Expired(ctx, while, state+prefixed("; ", advice))
	case message.NotLeader:
		why = "has no leader"
		if len(silent) > 0 {
			why += " that is reachable (" + silenceText(silent) + ")"
		}
	default:
		why = "could not serve the request (" + blocked.text + ")"
	}
	advice := r.client.Remedy(ctx, owners, "try again, or run `status`")
	return message.Errorf(message.Unavailable, "company %s %s; %s; %s", company, why, state, advice)
}

// clusterReplaced reports whether another cluster answers in place of every node that could serve the request.
func (r *request) clusterReplaced() bool {
	if len(r.route.silent) == 0 {
		return false
	}
	candidates := r.route.candidates(r.client.Directory())
	mayBeOurs := func(n message.NodeID) bool { return !errors.Is(r.route.silent[n], transport.ErrOtherCluster) }
	return len(candidates) > 0 && !slices.ContainsFunc(candidates, mayBeOurs)
}

func silenceText(nodes []message.NodeID) string {
	if len(nodes) == 0 {
		return ""
	}
	return Nodes(nodes) + " did not respond"
}

// prefixed returns separator + text, or "" if text is empty.
func prefixed(separator, text string) string {
	if text == "" {
		return ""
	}
	return separator + text
}

// remedyTimeout bounds the requests to the launcher that Remedy makes for an error text.
const remedyTimeout = 300 * time.Millisecond

// Remedy returns advice about the known problems of some nodes. If none is known, it returns fallback, which must therefore not
// assume that a node is down or that there is a launcher. Remedy works even after ctx has ended.
func (cl *Client) Remedy(ctx context.Context, nodes []message.NodeID, fallback string) string {
	if cl.Config.Advise == nil {
		return fallback
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), remedyTimeout)
	defer cancel()
	return cmp.Or(cl.Config.Advise(ctx, nodes), fallback)
}
