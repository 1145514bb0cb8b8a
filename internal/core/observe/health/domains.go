package health

import (
	"cmp"
	"slices"
	"strings"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// Domain is a zone or host without which some data cannot be read or written, even if all other nodes are up.
type Domain struct {
	Kind      string              `json:"kind"` // zone or host
	Name      string              `json:"name"`
	Companies []message.CompanyID `json:"companies"` // those that need it
	Registers bool                `json:"registers"` // some register shard needs it

	nodes int // how many nodes are in it
	// crowded is set if the domain is critical only because it has too many replicas of some data. That data would survive the
	// loss of any single node, and is not about to be rearranged.
	crowded bool
}

// criticalDomains finds the zones and hosts that the cluster cannot lose (HEALTH9). Such a domain is called critical.
//
// For example, a company with three owners can spare one, so a zone that has two of them is critical. That zone is also crowded,
// because a better placement would avoid the risk. The zone of a company's only owner is critical too, but it is not crowded.
func (ev *evaluator) criticalDomains() []Domain {
	all, of := ev.domains() // all[i] contains the node n if i is in of[n]
	if len(all) == 0 {
		return nil
	}

	// check examines the replicas of one company or register shard. It calls mark for each domain without which they would have
	// no quorum. settled means that the cluster already has the wanted number or layout of replicas, and is not about to change
	// it.
	check := func(replicas []message.NodeID, quorum int, settled bool, mark func(*Domain)) {
		spare := len(replicas) - quorum // how many replicas may be lost
		held := map[int]int{}           // replicas in each domain
		for _, n := range replicas {
			for _, i := range of[n] {
				held[i]++
				if held[i] == spare+1 { // one replica too many; testing for equality marks the domain only once
					all[i].crowded = all[i].crowded || (settled && spare > 0)
					mark(&all[i])
				}
			}
		}
	}

	for _, c := range ev.report.Companies {
		quorum := ev.writeQuorum(c)
		settled := len(c.Owners) == ring.Wanted(ev.d, c.ID)
		check(c.Owners, quorum, settled, func(d *Domain) { d.Companies = append(d.Companies, c.ID) })
	}

	settled := len(ev.d.Registers.Next) == 0 && ring.WantedLayout(ev.d).Equal(ev.d.Registers.Layout())
	for shard := range ev.report.Registers.Shards {
		for _, group := range ring.Groups(ev.d.Registers, shard) {
			var replicas []message.NodeID
			for _, m := range group {
				replicas = append(replicas, m.Node)
			}
			check(replicas, registerQuorum(ev.d.Settings, len(group)), settled, func(d *Domain) { d.Registers = true })
		}
	}

	slices.SortFunc(all, func(a, b Domain) int { // zones come before hosts
		return cmp.Or(cmp.Compare(b.Kind, a.Kind), cmp.Compare(a.Name, b.Name))
	})
	return slices.DeleteFunc(all, func(d Domain) bool { return len(d.Companies) == 0 && !d.Registers })
}

// domains lists the zones and hosts, and for each node the indexes of those that it is in. A cluster at a single site has none.
func (ev *evaluator) domains() (all []Domain, of map[message.NodeID][]int) {
	nodes := ev.d.Present()
	if !slices.ContainsFunc(nodes, func(n message.Node) bool { return n.Site() != nodes[0].Site() }) {
		return nil, nil
	}

	of = map[message.NodeID][]int{}
	add := func(n message.NodeID, kind, name string) {
		if name == "" {
			return
		}
		i := slices.IndexFunc(all, func(d Domain) bool { return d.Kind == kind && d.Name == name })
		if i < 0 {
			i = len(all)
			all = append(all, Domain{Kind: kind, Name: name, Companies: []message.CompanyID{}})
		}
		all[i].nodes++
		of[n] = append(of[n], i)
	}

	for _, n := range nodes {
		add(n.ID, "zone", cmp.Or(n.Zone, zoneOfHost(nodes, n.Host)))
		add(n.ID, "host", n.Host)
	}
	return all, of
}

// zoneOfHost returns the zone that the nodes on a host were given, or "" if they disagree or none has a zone. A node without a
// zone counts as being in that one, because it fails together with its host.
func zoneOfHost(nodes []message.Node, host string) (zone string) {
	for _, n := range nodes {
		if host != "" && n.Host == host && n.Zone != "" {
			zone = cmp.Or(zone, n.Zone)
			if zone != n.Zone {
				return ""
			}
		}
	}
	return zone
}

// placement stores the critical domains in the report, and warns about those that a better placement would avoid. It does not
// warn about a domain that has all nodes, or one that is not crowded, because the user must expect those to be critical.
func (ev *evaluator) placement() {
	m := ev.memory()
	if m.critical == nil { // no earlier evaluation has cached them
		m.critical = new(ev.criticalDomains())
	}
	ev.report.Cluster.CannotLose = *m.critical

	expected := func(d Domain) bool { return !d.crowded || d.nodes == ev.report.Cluster.Nodes }
	avoidable := slices.DeleteFunc(slices.Clone(*m.critical), expected)
	if len(avoidable) == 0 {
		return
	}

	data := "some registers"
	if slices.ContainsFunc(avoidable, func(d Domain) bool { return len(d.Companies) > 0 }) {
		data = "some companies"
	}

	present := ev.d.Present()
	// unzoned has the nodes without a zone whose host has other nodes with one.
	var staying, unzoned []message.NodeID
	for _, n := range present {
		if !n.Leaving {
			staying = append(staying, n.ID)
		}
		if n.Zone == "" && zoneOfHost(present, n.Host) != "" {
			unzoned = append(unzoned, n.ID)
		}
	}

	// Choose the advice. The first case that matches decides, and without one the general advice stays.
	misplaced := func(c Company) bool { return ring.Misplaced(ev.d, c.Owners, staying) }
	advice := "spread the nodes evenly over more " + avoidable[0].Kind + "s"
	switch {
	case len(unzoned) > 0:
		advice = "give node " + unzoned[0].String() + " the zone of its host"
	case slices.ContainsFunc(ev.report.Companies, misplaced):
		advice = "replicas will move once the other nodes are up and have enough free --memory"
	case ev.report.Cluster.Replicas == 4 && data == "some companies":
		advice = "four replicas need four " + avoidable[0].Kind + "s, but three or five need only three"
	case ev.d.Chosen && data == "some registers": // the user has chosen the nodes that store registers
		advice = "use `reg spread` to give them nodes in more " + avoidable[0].Kind + "s"
	}
	ev.warn("if %s fails, %s lose their quorum; %s", domainNames(avoidable), data, advice)
}

// domainNames returns a text such as "zone a or host b". It names only the first few; the JSON report has all of them.
func domainNames(all []Domain) string {
	const most = 8
	var names []string
	for _, d := range all[:min(len(all), most)] {
		names = append(names, d.Kind+" "+d.Name)
	}
	if len(all) > most {
		names = append(names, plural.Count(len(all)-most, "other"))
	}
	return strings.Join(names, " or ")
}
