package events

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// nodes logs how the list of nodes differs between two directories.
func (r *Recorder) nodes(old, now *message.Directory) {
	for _, n := range now.Nodes {
		was := old.Node(n.ID)
		if was == nil {
			r.log.Info("node joined", "node", n.ID, "host", n.Host)
			was = &message.Node{}
		}
		switch {
		case n.Incarnation > was.Incarnation:
			r.log.Warn("node lost its data directory and rejoins", "node", n.ID, "incarnation", n.Incarnation)
		case n.Boot > was.Boot && was.Boot > 0: // Boot counts the node's starts, and the first one is not a restart
			r.log.Info("node restarted", "node", n.ID, "address", n.Address)
		}
		switch {
		case n.Gone && !was.Gone:
			r.log.Info("node removed", "node", n.ID)
		case n.Leaving && !was.Leaving:
			r.log.Info("node is leaving", "node", n.ID)
		}
	}
	if old.Format() != now.Format() {
		r.log.Info("data format upgraded", "from", old.Format(), "to", now.Format())
	}
}

// placement logs how the owners of companies and registers differ between two directories.
func (r *Recorder) placement(old, now *message.Directory) {
	for i := range now.Companies {
		c := &now.Companies[i]
		was := old.Company(c.ID)
		switch {
		case was == nil:
			r.log.Info("company created", "company", c.ID, "owners", voters(c))
		case c.Generation != was.Generation:
			r.log.Info("company was recovered or restored", "company", c.ID, "generation", c.Generation, "owners", voters(c))
		default:
			r.owners(was, c, now)
		}
	}
	if before, after := registerNodes(old), registerNodes(now); !slices.Equal(before, after) {
		r.log.Info("registers moved", "from", before, "to", after)
	}
	// Report a node that is down, and has just lost its last replica.
	for _, n := range now.Nodes {
		_, down := r.down[n.ID]
		if down && !n.Gone && owns(old, n.ID) && !owns(now, n.ID) {
			r.log.Warn("node was replaced: its replicas have moved to other nodes", "node", n.ID)
		}
	}
}

// owners logs how a company's voters have changed from was to is. d is the directory that contains is.
func (r *Recorder) owners(was, is *message.Company, d *message.Directory) {
	company := is.ID
	before, after := voters(was), voters(is)

	// A move begins with a new learner, whose field Instead names the replica that it will replace. The move is logged only when
	// it ends, and a node that was down may be back by then. So note the cause as soon as the learner appears.
	for _, o := range is.Owners {
		replaced := slices.IndexFunc(is.Owners, func(x message.Owner) bool {
			return o.Instead != 0 && x.Replica == o.Instead
		})
		if replaced >= 0 && !slices.Contains(was.Owners, o) { // o is a learner that was not there before
			r.moveCauses[company] = r.moveCause(d, is.Owners[replaced].Node)
		}
	}

	// A node that left and one that came make a move. The rest are plain additions or removals.
	left, came := without(before, after), without(after, before)
	moved := min(len(left), len(came))
	for i := range moved {
		cause := cmp.Or(r.moveCauses[company], r.moveCause(d, left[i]))
		r.log.Info("replica moved", "company", company, "from", left[i], "to", came[i], "cause", cause)
		delete(r.moveCauses, company)
	}
	for _, n := range came[moved:] {
		r.log.Info("replica added", "company", company, "node", n, "cause", "too few replicas")
	}
	for _, n := range left[moved:] {
		r.log.Info("replica removed", "company", company, "node", n, "cause", r.moveCause(d, n))
	}
}

// moveCause says why a replica would leave a node now.
func (r *Recorder) moveCause(d *message.Directory, id message.NodeID) string {
	if n := d.Node(id); n != nil && (n.Leaving || n.Gone) {
		return "node leaving"
	}
	if _, down := r.down[id]; down {
		return "node down"
	}
	return "rebalance"
}

// voters returns the nodes whose replicas of a company have caught up.
func voters(c *message.Company) (all []message.NodeID) {
	for _, o := range c.Owners {
		if !o.Joining {
			all = append(all, o.Node)
		}
	}
	return all
}

func registerNodes(d *message.Directory) (all []message.NodeID) {
	for _, m := range d.Registers.Members {
		all = append(all, m.Node)
	}
	return all
}

// owns reports whether a node is a voter in any company.
func owns(d *message.Directory, id message.NodeID) bool {
	return slices.ContainsFunc(d.Companies, func(c message.Company) bool { return slices.Contains(voters(&c), id) })
}

func without(all, drop []message.NodeID) []message.NodeID {
	return slices.DeleteFunc(slices.Clone(all), func(n message.NodeID) bool { return slices.Contains(drop, n) })
}
