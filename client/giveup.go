package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// obstacle is an owner's reason for not doing a request. The zero value means that there is none.
type obstacle struct {
	code message.Code
	text string
}

// decline notes a refusal after which the request is sent again. A redirect never hides the reason that the leader gave.
func (r *request) decline(code message.Code, text string) {
	if r.refused = code; code != message.NotLeader || r.declined.code == message.Done {
		text, _, _ = strings.Cut(text, "; ") // the rest is the outcome of one attempt, and advice for the client
		r.declined = obstacle{code, text}
	}
}

// endRound notes that all owners were asked and none took the request.
func (r *request) endRound() {
	if r.declined.code != message.Done {
		r.blocked, r.declined = r.declined, obstacle{}
	}
}

// giveUp returns the error of a request whose context has ended: whether it may have happened, and why it did not finish. It
// blames the cluster only with evidence: silent owners, or a whole round in which no owner took the request.
func (r *request) giveUp(ctx context.Context) error {
	r.gaveUp = true
	if errors.Is(ctx.Err(), context.Canceled) {
		text := "canceled"
		switch {
		case len(r.behind) > 0:
			text = "canceled; " + r.fate()
		case r.sent:
			text = "canceled; whether it happened is not known"
		}
		return message.Errorf(message.Canceled, "%s", text)
	}
	known := "nothing was changed"
	switch {
	case r.m.Op == message.SYNC:
		known = "bytes that are not written back yet stay on the node"
	case r.m.Op == message.READ:
		known = "nothing was read"
	case r.m.Op == message.RESERVE: // only a commit turns a reservation into an allocation
		known = "nothing was allocated"
	case !r.m.Op.Logged(): // others may be the beginning of a write
	case r.sent:
		known = "whether it happened cannot be known yet"
	}
	if len(r.behind) > 0 {
		return r.giveUpBehind(ctx)
	}
	silent := r.silentList()
	switch {
	case r.leased && r.sent:
		return message.Errorf(message.Timeout, "%s", leasedText(r.company, r.m, r.standing, known))
	case r.leased: // which says that nothing was done
		return message.Errorf(message.Leased, "%s", leasedText(r.company, r.m, r.standing, known))
	case r.only != message.NoNode:
		return r.giveUpHolder(ctx, known)
	}
	var owners []message.NodeID
	if c := r.h.directory().Company(r.company); c != nil {
		owners = c.OwnerNodes()
	}
	if len(owners) > 0 && 2*len(silent) >= len(owners) {
		return message.Errorf(message.Unavailable, "company %s has no majority: of its owners %s, %s do not answer; %s; %s",
			r.company, rpc.NodeList(owners), rpc.NodeList(silent), known, r.h.remedy(ctx, owners, "revive a dead node or resume a frozen one"))
	}
	var why string
	switch r.blocked.code {
	case message.Done, message.Timeout:
		while := "waiting for company " + r.company.String()
		if reason := cmp.Or(r.blocked.text, silenceText(silent)); reason != "" {
			while += " (" + reason + ")"
		}
		return rpc.Expired(ctx, while, known+after("; ", r.h.remedy(ctx, owners, "")))
	case message.NotLeader:
		if why = "had no leader"; len(silent) > 0 {
			why += " that could be reached (" + silenceText(silent) + ")"
		}
	default:
		why = "could not serve the request (" + r.blocked.text + ")"
	}
	return message.Errorf(message.Unavailable, "company %s %s; %s; %s", r.company, why, known, r.h.remedy(ctx, owners, "try again, or see `status`"))
}

func silenceText(nodes []message.NodeID) string {
	switch len(nodes) {
	case 0:
		return ""
	case 1:
		return "node " + nodes[0].String() + " did not respond"
	}
	return "nodes " + rpc.NodeList(nodes) + " did not respond"
}

// after is text behind what separates it, if there is any text.
func after(separator, text string) string {
	if text == "" {
		return ""
	}
	return separator + text
}

func (r *request) silentList() []message.NodeID {
	var nodes []message.NodeID
	for n, silent := range r.silent {
		if silent {
			nodes = append(nodes, n)
		}
	}
	slices.Sort(nodes)
	return nodes
}
