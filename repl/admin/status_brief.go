package admin

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// screenStatusText formats a report for a terminal. If it would need more than the given rows, it leaves out the settings, but
// never a problem. rows is 0 if there is no limit.
func screenStatusText(r health.Report, width, rows int) string {
	text := tty.Fold(briefStatusText(r, writeAllSettings), width)
	fits := rows == 0 || strings.Count(text, "\n") <= rows
	if fits || r.State == health.Healthy {
		return text
	}
	return tty.Fold(briefStatusText(r, writeEssentials), width)
}

func writeAllSettings(b *strings.Builder, r health.Report) { writeSettings(b, r, toleranceText(r)) }

// toleranceText says how many more failures the cluster tolerates. A held company counts as unavailable, which would make that
// none, so it describes that company's majority instead.
func toleranceText(r health.Report) string {
	serves := func(c health.Company) bool { return c.State != health.Unavailable }
	unavailable := slices.DeleteFunc(slices.Clone(r.Companies), serves)
	if len(unavailable) != 1 || unavailable[0].Why != health.Held {
		return r.Cluster.ToleranceText()
	}

	held := unavailable[0]
	available := len(held.Owners) - len(held.Missing) - len(held.Broken)
	return fmt.Sprintf("%s has %d of %s available, and a majority is %d",
		held.ID.Name(), available, plural.Count(len(held.Owners), "owner"), len(held.Owners)/2+1)
}

// writeEssentials writes the lines of writeSettings that a fault can change.
func writeEssentials(b *strings.Builder, r health.Report) {
	writeIdentity(b, r.Cluster)
	fmt.Fprintf(b, "%s\n", format.Escape(toleranceText(r), false))
	b.WriteString(r.Backup.Text())
}

// briefStatusText states each fault once, with the command that ends it, and then the effects. Nodes or companies with the same
// problem share a line, so the length hardly depends on the size of the cluster.
func briefStatusText(r health.Report, writeCluster func(*strings.Builder, health.Report)) string {
	var b strings.Builder
	writeVerdict(&b, r, r.Headline())
	writeCluster(&b, r)
	if r.State != health.Healthy {
		b.WriteString("\n")
	}

	writeNodeGroups(&b, r)
	writeFaultGroups(&b, r)
	writeCompanyGroups(&b, r)
	writeRegisters(&b, r.Registers)

	// The directory is not counted, as in the message at the start. If it has a problem, a line above has said so.
	heap := slices.DeleteFunc(slices.Clone(r.Companies), func(c health.Company) bool { return c.ID == 0 })
	fmt.Fprintln(&b, healthyCount(r.Nodes, heap))
	writeWarnings(&b, r.OtherWarnings())
	return b.String()
}

// writeRegisters describes the problems of registers that are known to exist. If no reachable node stores one, there are
// almost certainly none, and the verdict's advice brings back any others too.
func writeRegisters(b *strings.Builder, r health.Registers) {
	if r.NoneSeen {
		return
	}
	for _, p := range registerProblems(r) {
		if p.state != registersMoving {
			fmt.Fprintf(b, "registers: %s, %s\n", p.state, p.why)
		} else if r.Unavailable > 0 {
			b.WriteString("registers: their move to other nodes may have to wait for the missing nodes\n")
		} else {
			b.WriteString("registers: moving to other nodes\n")
		}
	}
}

// writeFaultGroups lists the injected faults that no other line states. Those that one command ends share a line.
func writeFaultGroups(b *strings.Builder, r health.Report) {
	unstated := slices.DeleteFunc(slices.Clone(r.Faults), func(f health.Fault) bool { return isStatedElsewhere(f, r) })
	describe := func(f health.Fault) string { return format.Escape(f.Fault, false) + format.TimeLeft(f) }
	for remedy, faults := range format.GroupBy(unstated, health.Fault.Ends) {
		fmt.Fprintf(b, "injected %s: %s; run `%s` to end %s\n",
			plural.Noun(len(faults), "fault"), strings.Join(format.Map(faults, describe), "; "),
			remedy, plural.Choose(len(faults), "it", "them"))
	}
}

// isStatedElsewhere reports whether the line of a node or a company states an injected fault.
func isStatedElsewhere(f health.Fault, r health.Report) bool {
	if _, isHold := health.HeldBy([]health.Fault{f}); isHold {
		return slices.ContainsFunc(r.Companies, func(c health.Company) bool { return c.Why == health.Held })
	}
	return slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return stops(f, n) })
}

// stops reports whether f is the `kill` or `pause` because of which a node is down.
func stops(f health.Fault, n health.Node) bool {
	killed := n.State == "dead" && f.Fault == "kill "+n.ID.String()
	paused := n.State == "paused" && f.Fault == "pause "+n.ID.String()
	return killed || paused
}

// nodeCondition is what nodes must have in common to share a line. The zero value is that of a node without a line.
type nodeCondition struct {
	text   string
	remedy string // the command that brings such nodes back, without their IDs; may be empty
}

func writeNodeGroups(b *strings.Builder, r health.Report) {
	byCondition := func(n health.Node) nodeCondition { return conditionOf(n, r) }
	for condition, nodes := range format.GroupBy(r.Nodes, byCondition) {
		if condition.text == "" {
			continue
		}
		ids := format.Map(nodes, func(n health.Node) message.NodeID { return n.ID })
		fmt.Fprintf(b, "%s: %s", format.NodesText(ids), condition.text)
		if condition.remedy != "" {
			fmt.Fprintf(b, "; run `%s %s`", condition.remedy, strings.Join(format.Map(ids, message.NodeID.String), " "))
		}
		b.WriteString("\n")
	}
}

// conditionOf describes a node. It omits what the failure detectors say if a known fault explains that.
func conditionOf(n health.Node, r health.Report) nodeCondition {
	if i := slices.IndexFunc(r.Faults, func(f health.Fault) bool { return stops(f, n) }); i >= 0 {
		left := format.TimeLeft(r.Faults[i])
		if n.State == "paused" {
			return nodeCondition{"paused" + left, "resume"}
		}
		return nodeCondition{"dead (killed" + left + ")", "revive"}
	}

	switch {
	case n.Refusal != "":
		return nodeCondition{text: "dead, and " + nodeProblems(n)}
	case n.State == "dead" || n.State == "paused":
		return nodeCondition{text: n.State} // the verdict has the advice, which may be more than one command
	case !n.Answers:
		n.Detector = ""
		return nodeCondition{text: nodeProblems(n)}
	}

	var problems []string
	if suspected := n.Detector == "suspect" || n.Detector == "dead"; suspected && len(r.Partition) == 0 {
		problems = append(problems, "responding, but reported as "+n.Detector+" by other nodes (just started, or slow or cut links)")
	}
	if n.CatchingUp {
		problems = append(problems, "catching up")
	}
	return nodeCondition{text: strings.Join(problems, "; ")}
}

func writeCompanyGroups(b *strings.Builder, r health.Report) {
	for p, companies := range format.GroupBy(r.Companies, companyProblem) {
		if p.state == string(health.Healthy) {
			continue
		}
		ids := format.Map(companies, func(c health.Company) message.CompanyID { return c.ID })
		fmt.Fprintf(b, "%s: %s, %s\n", health.CompanyNames(ids), p.state, format.Escape(p.why, false))
	}
}

// companyProblem describes a company without what is particular to it, such as its leader or the owners to revive.
func companyProblem(c health.Company) problem {
	why := c.Why
	if why == health.Held {
		return problem{"held", "so it advances only by `raft step`; run `raft release`"}
	}

	onlyCutOff := c.State == health.Degraded && len(c.CutOff) > 0 && len(c.Missing)+len(c.Broken) == 0
	if onlyCutOff {
		why = fmt.Sprintf("%d of %d owners cut off from the leader", len(c.CutOff), len(c.Owners))
	}
	if advice := strings.LastIndex(why, "; "); advice >= 0 && len(c.Revive) > 0 { // the verdict has the advice for all companies
		why = why[:advice]
	}
	return problem{string(c.State), why}
}
