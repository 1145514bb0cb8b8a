package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// Domain is a zone or host without which some data cannot be read or written, even if all other nodes are up.
type Domain struct {
	Kind      string              `json:"kind"` // zone or host
	Name      string              `json:"name"`
	Companies []message.CompanyID `json:"companies"` // those that need it
	Registers bool                `json:"registers"` // some register shard needs it

	nodes   int
	crowded bool // some of that data would survive the loss of any one node, and is not about to be rearranged
}

// criticalDomains finds the zones and hosts that the cluster cannot lose (HEALTH9).
func (j *evaluator) criticalDomains() []Domain {
	all, of := j.domains()
	if len(all) == 0 {
		return nil
	}
	check := func(replicas []message.NodeID, quorum int, warn bool, mark func(*Domain)) {
		spare, held := len(replicas)-quorum, map[int]int{}
		for _, n := range replicas {
			for _, i := range of[n] {
				if held[i]++; held[i] == spare+1 {
					all[i].crowded = all[i].crowded || warn && spare > 0
					mark(&all[i])
				}
			}
		}
	}
	for _, c := range j.report.Companies {
		check(c.Owners, j.writeQuorum(c), len(c.Owners) == ring.Wanted(j.d, c.ID), func(d *Domain) { d.Companies = append(d.Companies, c.ID) })
	}
	settled := len(j.d.Registers.Next) == 0 && ring.WantedLayout(j.d).Equal(j.d.Registers.Layout())
	for shard := range j.report.Registers.Shards {
		for _, group := range ring.Groups(j.d.Registers, shard) {
			var replicas []message.NodeID
			for _, m := range group {
				replicas = append(replicas, m.Node)
			}
			check(replicas, j.registerQuorum(len(group)), settled, func(d *Domain) { d.Registers = true })
		}
	}
	slices.SortFunc(all, func(a, b Domain) int { return cmp.Or(cmp.Compare(b.Kind, a.Kind), cmp.Compare(a.Name, b.Name)) })
	return slices.DeleteFunc(all, func(d Domain) bool { return len(d.Companies) == 0 && !d.Registers })
}

// domains lists the zones and hosts, and the indexes of each node's. A cluster at a single site has none.
func (j *evaluator) domains() (all []Domain, of map[message.NodeID][]int) {
	nodes := j.d.Present()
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
			i, all = len(all), append(all, Domain{Kind: kind, Name: name, Companies: []message.CompanyID{}})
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

// zoneOfHost returns the zone that the nodes on a host were given, or "" if they disagree.
func zoneOfHost(nodes []message.Node, host string) (zone string) {
	for _, n := range nodes {
		if host != "" && n.Host == host && n.Zone != "" {
			if zone = cmp.Or(zone, n.Zone); zone != n.Zone {
				return ""
			}
		}
	}
	return zone
}

// placement reports the critical domains. It does not warn about those that the user must expect: one that has all nodes, or one
// whose data tolerates no failure anyway.
func (j *evaluator) placement() {
	m := j.memory()
	if m.critical == nil {
		m.critical = new(j.criticalDomains())
	}
	j.report.Cluster.CannotLose = *m.critical
	avoidable := slices.DeleteFunc(slices.Clone(*m.critical), func(d Domain) bool { return !d.crowded || d.nodes == j.report.Cluster.Nodes })
	if len(avoidable) == 0 {
		return
	}
	data, advice := "some registers", "spread the nodes evenly over more "+avoidable[0].Kind+"s"
	if slices.ContainsFunc(avoidable, func(d Domain) bool { return len(d.Companies) > 0 }) {
		data = "some companies"
	}
	present := j.d.Present()
	var staying, unzoned []message.NodeID
	for _, n := range present {
		if !n.Leaving {
			staying = append(staying, n.ID)
		}
		if n.Zone == "" && zoneOfHost(present, n.Host) != "" {
			unzoned = append(unzoned, n.ID)
		}
	}
	switch {
	case len(unzoned) > 0:
		advice = "give node " + unzoned[0].String() + " the zone of its host"
	case slices.ContainsFunc(j.report.Companies, func(c Company) bool { return ring.Misplaced(j.d, c.Owners, staying) }):
		advice = "replicas will move once the other nodes are up and have enough free --memory"
	case j.report.Cluster.Replicas == 4 && data == "some companies":
		advice = "four replicas need four " + avoidable[0].Kind + "s, but three or five need only three"
	case j.d.Format() < message.ZonesFormat:
		advice = "run `upgrade`, and if that does not help, " + advice
	case j.d.Chosen && data == "some registers":
		advice = "use `reg spread` to give them nodes in more " + avoidable[0].Kind + "s"
	case ring.RegistersIgnoreSites(j.d) && data == "some registers":
		advice = fmt.Sprintf("to spread them, rebuild Go programs that use an older client, then run `replicas %d`; if that does not help, %s", j.report.Cluster.Replicas, advice)
	}
	j.warn("if %s fails, %s lose their quorum; %s", domainNames(avoidable), data, advice)
}

// domainNames returns a text such as "zone a or host b". The JSON has those that it leaves out.
func domainNames(all []Domain) string {
	const most = 8
	var names []string
	for _, d := range all[:min(len(all), most)] {
		names = append(names, d.Kind+" "+d.Name)
	}
	if len(all) > most {
		names = append(names, count(len(all)-most, "other"))
	}
	return strings.Join(names, " or ")
}
