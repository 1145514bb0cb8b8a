package rpc

import (
	"maps"
	"slices"
	"sort"

	"dmalloc/message"
)

// route determines where the next attempt of a request goes. It chooses among the nodes; retry.go decides whether there is another
// attempt, and when.
//
//	ROUTE1  All attempts of a request are for the same company, because only that company can deduplicate them.
//	ROUTE2  A request asks a lease holder only before it asks the company. Once it has left the holder, it ignores its replies.
//	ROUTE3  A silent node is asked last, and redirects to it are not followed, until it responds again.
type route struct {
	company message.CompanyID
	leaders *LeaderCache // shared by all requests of the client

	// These two are set before the first attempt, and are usually NoNode.
	only   message.NodeID // the only node to ask, which finds the leader itself (AskHolder)
	nearby message.NodeID // the user's node, if it is an owner that is asked before the leader (Config.Near)

	silent map[message.NodeID]error // the nodes that did not respond when last asked, and why; nil if there are none

	// The state of tryHolder.
	lease          *HeldLease // the lease whose holder is being asked; nil when the company is asked
	holderRefused  bool       // the holder has conclusively refused, so the leader is asked next
	sessionChanged bool       // the holder has started a new session, and an older one may have absorbed the write
}

// init makes an empty route lead to the leader of a company.
func (rt *route) init(company message.CompanyID, leaders *LeaderCache) {
	rt.company = company
	rt.leaders = leaders
	rt.only = message.NoNode
	rt.nearby = message.NoNode
}

// hasOnlyNode reports whether all attempts go to one node.
func (rt *route) hasOnlyNode() bool { return rt.only != message.NoNode }

// seeksLeader reports whether the request is meant for the leader, and not for a node that may serve it without leading.
func (rt *route) seeksLeader() bool { return rt.nearby == message.NoNode && !rt.hasOnlyNode() }

// cachedLeader returns the cached leader, unless it is silent or another node must be asked first.
func (rt *route) cachedLeader() (message.NodeID, bool) {
	if !rt.seeksLeader() {
		return message.NoNode, false
	}
	leader, ok := rt.leaders.Get(rt.company)
	return leader.Node, ok && !rt.isSilent(leader.Node)
}

// learnLeader caches the company's leader, for this request and for later ones.
func (rt *route) learnLeader(n message.NodeID, term uint64) { rt.leaders.Learn(rt.company, n, term) }

// candidates lists the nodes to ask in one round: the nearby owner, the cached leader, and then the other owners in d. The silent
// ones among them come last.
func (rt *route) candidates(d *message.Directory) []message.NodeID {
	if rt.hasOnlyNode() {
		return []message.NodeID{rt.only}
	}
	c := d.Company(rt.company)
	if c == nil {
		return nil
	}

	var nodes []message.NodeID
	add := func(n message.NodeID) {
		if !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	if rt.nearby != message.NoNode {
		add(rt.nearby)
	}
	if leader, ok := rt.leaders.Get(rt.company); ok {
		add(leader.Node)
	}
	for _, o := range c.Owners {
		add(o.Node)
	}

	sort.SliceStable(nodes, func(i, j int) bool { return !rt.isSilent(nodes[i]) && rt.isSilent(nodes[j]) })
	return nodes
}

// canFollow reports whether the request may follow a redirect that names n as the leader.
func (rt *route) canFollow(n message.NodeID) bool {
	return !rt.hasOnlyNode() && n != message.NoNode && !rt.isSilent(n)
}

// markSilent records that a node gave no sign of life, and why. Later requests do not take it for the leader either.
func (rt *route) markSilent(n message.NodeID, err error) {
	if rt.silent == nil {
		rt.silent = map[message.NodeID]error{}
	}
	rt.silent[n] = err
	rt.leaders.Forget(rt.company, n)
}

// clearSilent undoes markSilent for this request.
func (rt *route) clearSilent(n message.NodeID) { delete(rt.silent, n) }

func (rt *route) isSilent(n message.NodeID) bool { return rt.silent[n] != nil }

// silentNodes lists the silent nodes in ascending order.
func (rt *route) silentNodes() []message.NodeID { return slices.Sorted(maps.Keys(rt.silent)) }
