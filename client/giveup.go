package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// refusalReason is why an owner did not serve a request. The zero value means that there was no refusal.
type refusalReason struct {
	code message.Code
	text string
}

// noteRefusal records a refusal after which the request is retried. A redirect never replaces the reason that the leader gave.
func (r *request) noteRefusal(code message.Code, text string) {
	r.lastRefusal = code
	if code != message.NotLeader || r.declined.code == message.Done {
		text, _, _ = strings.Cut(text, "; ") // the rest is the outcome of one attempt, and advice for the client
		r.declined = refusalReason{code, text}
	}
}

// endRound records that all owners were asked and none served the request.
func (r *request) endRound() {
	if r.declined.code != message.Done {
		r.blocked, r.declined = r.declined, refusalReason{}
	}
}

// giveUp returns the error of a request whose context has ended: whether it may have happened, and why it did not finish. It
// blames the cluster only with evidence: silent owners, or a whole round in which no owner took the request.
func (r *request) giveUp(ctx context.Context) error {
	r.gaveUp, r.m.Attempt = true, r.attempt() // for Again
	if errors.Is(ctx.Err(), context.Canceled) {
		text := "canceled"
		switch {
		case len(r.lagging) > 0:
			text = "canceled; " + r.committedText()
		case r.sent:
			text = "canceled; the outcome is unknown"
		}
		return message.Errorf(message.Canceled, "%s", text)
	}
	outcome := "nothing was changed"
	switch {
	case r.m.Op == message.SYNC:
		outcome = "writes may still be cached on the node, or lost if it has crashed"
	case r.m.Op == message.READ:
		outcome = "nothing was read"
	case r.m.Op == message.RESERVE: // only a commit turns a reservation into an allocation
		outcome = "nothing was allocated"
	case !r.m.Op.Logged(): // no "nothing was read" here: a lookup may be the first step of a write
	case r.sent:
		outcome = "the outcome is unknown"
	}
	if len(r.lagging) > 0 {
		return r.giveUpLagging(ctx)
	}
	silent := r.silentList()
	switch {
	case r.clusterReplaced():
		return message.Errorf(message.Unavailable, "this client is connected to cluster %s, but another cluster now answers at the addresses of %s; %s; "+
			"restart the original nodes with their data directories, or connect again to use the new cluster", r.h.directory().Settings.Cluster, rpc.Nodes(slices.Sorted(slices.Values(r.candidates()))), outcome)
	case len(silent) > 0 && errors.Is(r.silent[silent[0]], &message.Error{Code: message.Forbidden}):
		return message.Errorf(message.Unavailable, "node %s refuses this client's connection (%v); %s; connect again with valid credentials", silent[0], r.silent[silent[0]], outcome)
	case r.leased && r.sent:
		return message.Errorf(message.Timeout, "%s", leasedText(r.company, r.m, r.blockingLeases, outcome))
	case r.leased: // this code promises that nothing was changed
		return message.Errorf(message.Leased, "%s", leasedText(r.company, r.m, r.blockingLeases, outcome))
	case r.only != message.NoNode:
		return r.giveUpHolder(ctx, outcome)
	}
	var owners []message.NodeID
	if c := r.h.directory().Company(r.company); c != nil {
		owners = c.OwnerNodes()
	}
	if len(owners) > 0 && 2*len(silent) >= len(owners) {
		return message.Errorf(message.Unavailable, "company %s is unavailable: %s; %s; %s",
			r.company, rpc.NoMajority(owners, silent), outcome, r.h.remedy(ctx, owners, rpc.CheckNodes(silent)))
	}
	var why string
	switch r.blocked.code {
	case message.Done, message.Timeout:
		while := "waiting for company " + r.company.String()
		if reason := cmp.Or(r.blocked.text, silenceText(silent)); reason != "" {
			while += " (" + reason + ")"
		}
		return rpc.Expired(ctx, while, outcome+prefixed("; ", r.h.remedy(ctx, owners, "")))
	case message.NotLeader:
		why = "has no leader"
		if len(silent) > 0 {
			why += " that is reachable (" + silenceText(silent) + ")"
		}
	default:
		why = "could not serve the request (" + r.blocked.text + ")"
	}
	return message.Errorf(message.Unavailable, "company %s %s; %s; %s", r.company, why, outcome, r.h.remedy(ctx, owners, "try again, or run `status`"))
}

// clusterReplaced reports whether another cluster answers in place of every node that could serve the request.
func (r *request) clusterReplaced() bool {
	possible := func(n message.NodeID) bool { return !errors.Is(r.silent[n], transport.ErrOtherCluster) }
	return len(r.silent) > 0 && len(r.candidates()) > 0 && !slices.ContainsFunc(r.candidates(), possible)
}

func silenceText(nodes []message.NodeID) string {
	if len(nodes) == 0 {
		return ""
	}
	return rpc.Nodes(nodes) + " did not respond"
}

// prefixed returns separator + text, or "" if text is empty.
func prefixed(separator, text string) string {
	if text == "" {
		return ""
	}
	return separator + text
}

func (r *request) silentList() []message.NodeID { return slices.Sorted(maps.Keys(r.silent)) }
