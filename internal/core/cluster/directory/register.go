package directory

import (
	"encoding/json"
	"slices"
	"sort"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// The nodes that store registers are called members. Changing them takes two log entries, and each raises the register epoch:
//
//	                    Members  Next   an operation needs a quorum of
//	before              old      empty  old
//	after REGCHANGE     old      new    old and new; the values are copied meanwhile
//	after REGDONE       new      empty  new
//
// The target members are those that the registers will have in the end: Next if it is set, and otherwise Members. A change may
// also alter the layout, which is the number of replicas for each register and the way they are spread. NextLayout is then set
// (replicas.go), and Next may equal Members.
//
// If members will never return, a user can give them up with REGRECOVER, so that the change does not wait for them. Three fields
// record that:
//
//	Registers.Lost       the members that were given up, until the change ends
//	Registers.Discarded  from then on, tells each node outside the members to delete the values that it has stored
//	Node.Lost            the nodes of those members, to which the planner gives no replicas
//
// The end of this file has the list of job modules.

// anyRegisterEpoch is the expectedEpoch that turns off the check in beginRegisterChange.
const anyRegisterEpoch = 0

// beginRegisterChange starts moving the registers to the nodes in data, a JSON array. It may supersede a change in progress,
// because until REGDONE every value is also on a quorum of the old members.
//
// planned is true for a request from the planner, and false for one from a user. If a user leaves out some node, the choice is
// permanent: Directory.Chosen is set, and the planner adds no other nodes. A user may pass the register epoch that they saw as
// expectedEpoch, so that a late or duplicate request cannot undo a newer change.
func beginRegisterChange(d *message.Directory, data []byte, planned bool, expectedEpoch uint64) company.Result {
	var nodes []message.NodeID
	if err := json.Unmarshal(data, &nodes); err != nil || len(nodes) == 0 {
		return refuse(message.InvalidArgument, "registers need at least one node; name the nodes that will keep them")
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	if why := tooFew(d, len(nodes), "name more nodes"); why.Code != message.Done {
		return why
	}

	next := make([]message.Member, len(nodes))
	for i, id := range nodes {
		n := d.Node(id)
		if n == nil {
			return refuse(message.NoSuchNode, "node %s is not in the directory; it has %d nodes", id, len(d.Nodes))
		}
		if n.Gone {
			return nodeRemoved(n)
		}
		next[i] = message.Member{Node: id, Incarnation: n.Incarnation}
	}

	if r := &d.Registers; expectedEpoch != anyRegisterEpoch && expectedEpoch != r.Epoch {
		if slices.Equal(next, targetMembers(r)) {
			return company.Result{} // a duplicate
		}
		return refuse(message.Fenced, "the nodes that keep registers have changed since you looked: from epoch %d to %d; nothing was done, look again and repeat the command", expectedEpoch, r.Epoch) // DIRECTORY6
	}

	setNext(&d.Registers, next)
	for _, id := range nodes {
		d.Node(id).Lost = false // a node that is chosen as a member is no longer given up
	}
	if !planned {
		omitted := func(n message.Node) bool { return !n.Gone && !slices.Contains(nodes, n.ID) }
		d.Chosen = slices.ContainsFunc(d.Nodes, omitted)
	}
	return company.Result{}
}

// targetMembers returns the members that the registers will have once the change in progress has finished.
func targetMembers(r *message.Registers) []message.Member {
	if len(r.Next) > 0 {
		return r.Next
	}
	return r.Members
}

// setNext sets the target members and raises the epoch (DIRECTORY5). Setting them to the current members cancels the change in
// progress, unless that also changes the layout.
func setNext(r *message.Registers, next []message.Member) {
	if slices.Equal(next, targetMembers(r)) {
		return
	}
	if slices.Equal(next, r.Members) && r.NextLayout == nil {
		next = nil
	}
	r.Epoch++
	r.Next = next
	// A target member is not given up, and without a change in progress, no member is.
	r.Lost = slices.DeleteFunc(r.Lost, func(m message.Member) bool { return slices.Contains(targetMembers(r), m) })
	if next == nil {
		r.Lost = nil
	}
}

// recoverRegisters starts moving the registers to the nodes in data, and gives up all other members (DIRECTORY24). Writes that
// only those have may be lost. The directory cannot tell whether they are gone; the caller must have checked that at the
// register epoch expectedEpoch.
func recoverRegisters(d *message.Directory, data []byte, expectedEpoch uint64) company.Result {
	r := &d.Registers
	if expectedEpoch != r.Epoch {
		return refuse(message.Stale, "the register epoch changed from %d to %d after this recovery was planned; plan it again", expectedEpoch, r.Epoch) // DIRECTORY6
	}

	all := slices.Concat(r.Members, r.Next, r.Lost) // every earlier member, collected before the call below changes the lists
	const planned = true                            // a recovery does not count as a user's permanent choice of members
	// Stop after a refusal. Also stop, with success, if Next is empty: the nodes are the present members, so none is given up.
	if why := beginRegisterChange(d, data, planned, anyRegisterEpoch); why.Code != message.Done || len(r.Next) == 0 {
		return why
	}

	// Every earlier member that is not among the new ones is given up, so Lost is built anew. The epoch grows by exactly one.
	// beginRegisterChange has normally raised it already, but not if Next had these nodes before.
	r.Epoch = expectedEpoch + 1
	r.Lost = nil
	for _, m := range all {
		if !slices.Contains(r.Next, m) && !slices.Contains(r.Lost, m) {
			r.Lost = append(r.Lost, m)
			n := d.Node(m.Node)
			n.Lost = n.Lost || n.Incarnation == m.Incarnation // unless the node has since returned with a new disk
		}
	}
	return company.Result{}
}

// finishRegisterChange finishes the change that started at epoch.
func finishRegisterChange(d *message.Directory, epoch uint64) company.Result {
	r := &d.Registers
	if len(r.Next) == 0 {
		if epoch < r.Epoch {
			return company.Result{} // a duplicate
		}
		return refuse(message.InvalidArgument, "the nodes that keep registers are not changing; they are at epoch %d", r.Epoch)
	}
	if epoch != r.Epoch {
		return refuse(message.Stale, "the register reconfiguration of epoch %d was superseded; the current epoch is %d", epoch, r.Epoch) // DIRECTORY5
	}

	finishLayoutChange(d)
	r.Epoch++
	r.Members = r.Next
	r.Next = nil
	if len(r.Lost) > 0 {
		discardOutsideMembers(d)
	}
	r.Lost = nil
	return company.Result{}
}

// discardOutsideMembers voids what every node outside the register members has stored (DIRECTORY24), by recording the present
// epoch for it in Discarded. That includes former members, because they may not have deleted their shards yet.
func discardOutsideMembers(d *message.Directory) {
	r := &d.Registers
	for _, n := range d.Nodes {
		member := message.Member{Node: n.ID, Incarnation: n.Incarnation}
		if n.Gone || slices.Contains(r.Members, member) {
			continue
		}
		if r.Discarded == nil {
			r.Discarded = map[message.NodeID]uint64{}
		}
		r.Discarded[n.ID] = r.Epoch
	}
}

// moveRegisters is called when the node n has lost its disk and has got a new incarnation. If n is a target member, it starts a
// change that replaces the old incarnation with the new one. If n is only among the members that a change copies from, it
// restarts that change.
func moveRegisters(d *message.Directory, n *message.Node) {
	r := &d.Registers
	next := slices.Clone(targetMembers(r))
	for i := range next {
		if next[i].Node == n.ID {
			next[i].Incarnation = n.Incarnation
		}
	}

	before := r.Epoch
	setNext(r, next)
	sameChange := len(r.Next) > 0 && r.Epoch == before // a change is in progress, and setNext has not restarted it
	onNode := func(m message.Member) bool { return m.Node == n.ID }
	if sameChange && slices.ContainsFunc(r.Members, onNode) {
		r.Epoch++ // what was read from the lost disk no longer counts, so copying must start over
	}
}

const maxJobs = 256 // the limit on job modules

// addJob lists a job module, or replaces the one with the same name.
func addJob(d *message.Directory, data []byte) company.Result {
	var j message.Job
	if err := json.Unmarshal(data, &j); err != nil {
		return refuse(message.InvalidArgument, "the description of a job is not JSON")
	}
	if message.CheckJobName(j.Name) != nil { // that error's wording may change, but a stored refusal must not
		return refuse(message.InvalidArgument, "%s is not a name for a job: use up to %d letters, digits, - _ and . after the first", message.Quote(j.Name), message.MaxJobName)
	}

	i, found := findJob(d, j.Name)
	if found {
		d.Jobs[i] = j
		return company.Result{}
	}
	if len(d.Jobs) >= maxJobs {
		return refuse(message.OutOfMemory, "there are %d modules of jobs, as many as the directory keeps; remove one", maxJobs)
	}
	d.Jobs = slices.Insert(d.Jobs, i, j)
	return company.Result{}
}

func dropJob(d *message.Directory, name string) company.Result {
	i, found := findJob(d, name)
	if !found {
		return refuse(message.NoSuchJob, "no module is called %s", message.Quote(name))
	}
	d.Jobs = slices.Delete(d.Jobs, i, i+1)
	return company.Result{}
}

func findJob(d *message.Directory, name string) (int, bool) {
	return sort.Find(len(d.Jobs), func(i int) int {
		switch at := d.Jobs[i].Name; {
		case name < at:
			return -1
		case name > at:
			return 1
		}
		return 0
	})
}

// checkRegisters verifies that the register members are existing nodes, in ascending order.
func (s *State) checkRegisters() error {
	for _, list := range [][]message.Member{s.d.Registers.Members, s.d.Registers.Next} {
		for i, m := range list {
			if s.d.Node(m.Node) == nil {
				return message.Errorf(message.Corrupt, "the directory is corrupt: registers are stored on node %s, which does not exist", m.Node)
			}
			if i > 0 && list[i-1].Node >= m.Node {
				return message.Errorf(message.Corrupt, "the directory is corrupt: the register members are out of order (%s precedes %s)", list[i-1], m)
			}
		}
	}
	return nil
}
