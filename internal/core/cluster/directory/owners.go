package directory

import (
	"encoding/json"
	"fmt"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A change of a company's owners takes two entries in the directory's log. MOVE announces it by marking an entry of
// Company.Owners. The company's leader then changes the Raft membership to match (ring.NextStep), and reports the result with
// REPLACE. An owner without a mark is a voter.
//
//	change           after MOVE                                       after REPLACE
//	add              a new owner is Joining                           it is a voter
//	replace          a new owner is Joining, Instead of an old one    it is a voter, and the old one is unlisted
//	remove           the owner is Leaving                             it is unlisted
//	cancel a join    the owner is both Joining and Leaving            it is unlisted
//
// An owner is identified by its replica ID, which is never reused; Company.Next is the next unused one. A node that has lost its
// disk therefore returns as a new, joining replica (RETIRE), and is listed twice until Raft has removed the lost one.

// retire gives a node that lost its disk a new incarnation and joining replicas (DIRECTORY2, DIRECTORY4). It does not re-create
// replicas that were about to leave the node.
func retire(d *message.Directory, n *message.Node, incarnation uint64) company.Result {
	if n.Gone {
		return nodeRemoved(n)
	}
	if incarnation <= n.Incarnation {
		if incarnation == n.Incarnation {
			return company.Result{} // a duplicate
		}
		return refuse(message.InvalidArgument, "node %s is at incarnation %d already", n.ID, n.Incarnation)
	}

	n.Incarnation = incarnation
	n.Boot = 0 // the new incarnation counts its starts from the beginning
	for i := range d.Companies {
		replaceLostReplica(&d.Companies[i], n.ID)
	}
	moveRegisters(d, n) // the registers must be copied to the new incarnation too
	ring.SetCapacities(d)
	return company.Result{}
}

// replaceLostReplica adds a joining replica on a node that has lost its disk, if the node is to remain an owner of c.
func replaceLostReplica(c *message.Company, id message.NodeID) {
	// A lost replica that was joining is unlisted at once, which DIRECTORY9 allows because its disk is lost. A lost voter stays
	// listed until Raft has removed it.
	rejoin := false
	var replaces uint64 // the replica on another node that the new one replaces, or 0
	kept := c.Owners[:0]
	for _, o := range c.Owners {
		if o.Node == id && o.Joining {
			if !o.Leaving { // the disk was lost before this replica had finished joining, so the new replica takes over its task
				rejoin = true
				replaces = o.Instead
			}
			continue
		}
		if o.Node == id && !o.Leaving && !beingReplaced(c, o.Replica) { // a voter that was meant to stay on this node
			rejoin = true
		}
		kept = append(kept, o)
	}
	c.Owners = kept

	if rejoin {
		c.Owners = append(c.Owners, message.Owner{Node: id, Replica: c.Next, Joining: true, Instead: replaces})
		c.Next++
	}
}

// beingReplaced reports whether another replica is joining to replace the given one.
func beingReplaced(c *message.Company, replica uint64) bool {
	return slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Joining && o.Instead == replica })
}

// beginOwnerChange applies MOVE, which starts a membership change. It is refused if the directory's epoch differs from the one in
// the plan, so a duplicate has no effect.
//
// A move replaces the replica From with a new one on Node. If From is 0, it only adds a replica. If Node is NoNode, it only
// removes one. If Node is the node of From, it renews that replica, which is damaged: the new one starts empty.
func beginOwnerChange(d *message.Directory, data []byte) company.Result {
	var m message.Move
	if err := json.Unmarshal(data, &m); err != nil {
		return refuse(message.InvalidArgument, "the description of a move is not JSON")
	}
	c := d.Company(m.Company)
	if c == nil {
		return noCompany(d, m.Company)
	}
	if m.Epoch != d.Epoch {
		return refuse(message.Stale, "the directory changed from epoch %d to %d after this move was planned; plan it again", m.Epoch, d.Epoch) // DIRECTORY6
	}

	var from *message.Owner
	if m.From != 0 {
		if from = c.Owner(m.From); from == nil {
			return refuse(message.InvalidArgument, "company %s has no replica %d", c.ID, m.From)
		}
	}

	// A move of a leaving voter to its own node cancels its removal. Older formats refuse it below, as a second change.
	leavingVoter := from != nil && from.Leaving && !from.Joining
	if leavingVoter && from.Node == m.Node && rulesFor(d).cancelRemoval {
		from.Leaving = false
		return company.Result{}
	}

	// While a change is in progress, the only possible move is one that cancels the join.
	cancelsJoin := from != nil && from.Joining && !from.Leaving
	if c.Changing() && !cancelsJoin { // Changing: some owner is joining or leaving
		return refuse(message.Busy, "a membership change is already in progress in company %s; try again when it has finished", c.ID) // DIRECTORY6
	}
	if m.Node == message.NoNode {
		return markLeaving(d, c, from)
	}

	if from != nil && from.Joining {
		return refuse(message.Busy, "replica %d is joining company %s and may already be a voter; remove it before adding a replacement", from.Replica, c.ID) // DIRECTORY9
	}
	renews := from != nil && from.Node == m.Node && CanRenew(d)
	switch n := d.Node(m.Node); {
	case n == nil:
		return noNode(d, m.Node)
	case n.Gone || n.Leaving:
		return refuse(message.InvalidArgument, "node %s is leaving and cannot own company %s", n.ID, c.ID)
	case renews && len(c.Owners) < 2:
		return refuse(message.InvalidArgument, "replica %[2]d is the only owner of company %[1]s and cannot be renewed", c.ID, from.Replica) // REFUSAL5
	case !renews && slices.Contains(c.OwnerNodes(), n.ID):
		return refuse(message.InvalidArgument, "node %s owns company %s already", n.ID, c.ID) // DIRECTORY4
	case from == nil && len(c.Owners) >= message.MaxReplicas:
		return refuse(message.InvalidArgument, "company %s has %d owners, as many as it can have", c.ID, len(c.Owners))
	}

	o := message.Owner{Node: m.Node, Replica: c.Next, Joining: true, Instead: m.From}
	c.Owners = append(c.Owners, o)
	c.Next++
	ring.SetCapacities(d)
	return company.Result{Value: o.Replica}
}

// CanRenew reports whether a MOVE may replace a replica with a new one on the same node.
func CanRenew(d *message.Directory) bool { return rulesFor(d).renewal }

// markLeaving starts the removal of a replica without a replacement, or cancels a join. The replica stays listed until Raft has
// removed it (DIRECTORY9), because it may have become a voter in the meantime.
func markLeaving(d *message.Directory, c *message.Company, from *message.Owner) company.Result {
	if from == nil {
		return refuse(message.InvalidArgument, "a move of company %s names no replica that joins or leaves", c.ID)
	}
	if !from.Joining && len(c.Owners) < 2 { // cancelling a join leaves the previous owners, so it needs no such check
		return refuse(message.InvalidArgument, "replica %[2]d is the only owner of company %[1]s and cannot leave", c.ID, from.Replica)
	}
	from.Leaving = true
	return company.Result{}
}

// finishOwnerChange applies REPLACE. move.Replica has become a voter on move.Node or, if that is NoNode, was removed without a
// replacement. move.Voters has the replicas that Raft now counts as voters, as the company's leader reports them.
//
// A new voter takes the list position of the replica that it replaces. That matters because the first owner is the
// preferred leader.
func finishOwnerChange(d *message.Directory, move message.Move) company.Result {
	c := d.Company(move.Company)
	if c == nil {
		return noCompany(d, move.Company)
	}
	if move.Node == message.NoNode { // a removal without a replacement
		return unlistReplica(d, c, move.Replica, move.Voters)
	}
	o := c.Owner(move.Replica)
	if o == nil || o.Node != move.Node {
		return refuse(message.InvalidArgument, "company %s has no replica %d on node %s", move.Company, move.Replica, move.Node)
	}
	if !o.Joining {
		return company.Result{} // a duplicate
	}
	if why := unfinished(c, o, move.Voters); why != "" {
		return refuse(message.InvalidArgument, "DIRECTORY8: %s", why)
	}

	// The new voter replaces its own joining entry, any other replica on its node, and the replica that it joined to replace.
	voter := message.Owner{Node: o.Node, Replica: o.Replica}
	instead := o.Instead
	kept := c.Owners[:0]
	placed := false
	for _, x := range c.Owners {
		replaced := instead != 0 && x.Replica == instead
		if x.Replica == voter.Replica || x.Node == voter.Node || replaced {
			if !placed {
				kept = append(kept, voter)
				placed = true
			}
			continue
		}
		kept = append(kept, x)
	}
	c.Owners = kept
	ring.SetCapacities(d)
	return company.Result{}
}

// unfinished returns why the joining replica o cannot replace another one yet, or "" if it can. Raft's membership changes are
// irreversible: a promoted replica has the log, and a removed one never returns. A leader's report of the voters is therefore
// safe to use however late it arrives.
func unfinished(c *message.Company, o *message.Owner, voters []uint64) string {
	if !slices.Contains(voters, o.Replica) {
		return fmt.Sprintf("replica %d of company %s does not vote yet; the replicas that vote are %v", o.Replica, c.ID, voters)
	}
	for _, x := range c.Owners {
		replaced := x.Replica != o.Replica && (x.Node == o.Node || x.Replica == o.Instead)
		if replaced && slices.Contains(voters, x.Replica) {
			return fmt.Sprintf("replica %d of company %s still votes; remove it before another one takes its place", x.Replica, c.ID)
		}
	}
	return ""
}

// unlistReplica unlists a replica that Raft has removed (DIRECTORY8). If the replica was neither joining nor leaving, the
// company's leader must confirm the removal with its list of voters.
func unlistReplica(d *message.Directory, c *message.Company, replica uint64, voters []uint64) company.Result {
	o := c.Owner(replica)
	if o == nil {
		if replica < c.Next {
			return company.Result{} // a duplicate
		}
		return refuse(message.InvalidArgument, "company %s has no replica %d", c.ID, replica)
	}
	if len(c.Owners) < 2 {
		return refuse(message.InvalidArgument, "replica %[2]d is the only owner of company %[1]s and cannot leave", c.ID, replica)
	}
	unconfirmed := len(voters) == 0 && !o.Joining && !o.Leaving
	if slices.Contains(voters, replica) || unconfirmed {
		return refuse(message.InvalidArgument, "replica %d of company %s votes and is not leaving; move it first", replica, c.ID) // DIRECTORY8
	}

	c.Owners = slices.DeleteFunc(c.Owners, func(o message.Owner) bool { return o.Replica == replica })
	for i := range c.Owners {
		if c.Owners[i].Instead == replica { // it was joining to replace the removed one, and now only adds an owner
			c.Owners[i].Instead = 0
		}
	}
	ring.SetCapacities(d)
	return company.Result{}
}

// addCompany applies FOUND, which creates the company with the next ID. The company starts empty, and learns its capacity through
// its own log.
func addCompany(d *message.Directory, data []byte) company.Result {
	var req message.Company
	if err := json.Unmarshal(data, &req); err != nil {
		return refuse(message.InvalidArgument, "the description of a company is not JSON")
	}
	if int(req.ID) < len(d.Companies) {
		return refuse(message.Stale, "company %s already exists", req.ID)
	}
	if int(req.ID) != len(d.Companies) || req.ID > message.MaxCompany {
		return refuse(message.InvalidArgument, "company %s cannot be founded: the next one is %d, and the last possible one is %d", req.ID, len(d.Companies), message.MaxCompany)
	}
	if len(req.Owners) == 0 || len(req.Owners) > message.MaxReplicas {
		return refuse(message.InvalidArgument, "company %s cannot have %d owners", req.ID, len(req.Owners))
	}

	c := message.Company{ID: req.ID, Base: req.ID.Base(), Limit: req.ID.Limit(), Next: 1}
	for _, o := range req.Owners {
		n := d.Node(o.Node)
		if n == nil {
			return noNode(d, o.Node)
		}
		if n.Gone || n.Leaving || slices.Contains(c.OwnerNodes(), n.ID) {
			return refuse(message.InvalidArgument, "node %s cannot found company %s: it is leaving, or is named twice", n.ID, c.ID)
		}
		c.Owners = append(c.Owners, message.Owner{Node: n.ID, Replica: c.Next})
		c.Founders = append(c.Founders, message.Founder{Node: n.ID, Replica: c.Next, Incarnation: n.Incarnation})
		c.Next++
	}

	d.Companies = append(d.Companies, c)
	ring.SetCapacities(d)
	return company.Result{Value: uint64(c.ID)}
}
