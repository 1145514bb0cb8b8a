package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/lab/drill"
	"dmalloc/internal/launcher"
	"dmalloc/message"
	"dmalloc/repl"
)

// The launcher runs the monkey, and this file supplies its plans (launcher.Config.FaultPlanner). It has the drill's planner write
// a script, and converts the script's steps to the launcher's faults.
//
// A script refers to nodes as victims. A victim is a numbered placeholder, such as "victim 5, the leader of company 2", which is
// resolved to a node only when the fault is injected.

const (
	monkeyRound    = 40                     // length of one plan, in mean intervals between faults
	minMonkeyFault = 500 * time.Millisecond // minimum duration of a fault
	maxMonkeyFault = 10 * time.Second       // maximum duration of a fault
	monkeyFlipTime = 4 * time.Second        // the duration of a flip in memory, before it is halved like all others
)

// monkeyDefaults returns the faults that the monkey injects unless the user chooses others.
func monkeyDefaults() []drill.Kind {
	return []drill.Kind{drill.Kill, drill.Pause, drill.Partition, drill.OneWay, drill.Slow, drill.Drop}
}

// monkeyKinds returns the faults that are safe to inject while the cluster is in use.
func monkeyKinds() []drill.Kind { return append(monkeyDefaults(), drill.DiskSlow, drill.Memory) }

// planMonkeyFaults plans one round of the monkey's faults, for the cluster that the report r describes. The same seed and round give
// the same faults. They last half as long as in a drill, because the cluster is in use.
func planMonkeyFaults(q message.MonkeyRequest, round int, r health.Report) ([]launcher.PlannedFault, error) {
	kinds, err := parseMonkeyKinds(q.Faults)
	if err != nil {
		return nil, err
	}

	every := time.Duration(q.EveryMS) * time.Millisecond
	plan := drill.Plan{
		Seed:      q.Seed + uint64(round)<<32, // a different seed for each round
		Length:    monkeyRound * every,
		Nodes:     len(r.Nodes),
		Replicas:  r.Cluster.Replicas,
		Companies: len(r.Companies) - 1, // without the directory
		Kinds:     kinds,
		Pace:      every,
	}
	// The plan must also respect the registers, which may have fewer replicas than a company. Tolerance returns the number of
	// replicas to plan for, and how many replicas of a signed register may be faulty. Minority is then the number of nodes that
	// may be down at once.
	plan.Replicas, plan.Liars = drill.Tolerance(plan.Replicas, r.Cluster.RegisterReplicas, r.Cluster.Signed)
	if plan.Minority() == 0 && slices.ContainsFunc(kinds, takesNodeAway) {
		return nil, message.Errorf(message.InvalidArgument,
			"the cluster cannot tolerate the loss of a node (nodes: %d, replicas: %d); use --faults slow,drop, or start a cluster of at least 3 nodes",
			plan.Nodes, plan.Replicas)
	}
	steps, err := plan.Steps()
	if err != nil {
		return nil, err
	}

	// A drill has separate steps that end faults, whose commands have no Kind. The monkey gives each fault a duration instead.
	// In steps and in faults alike, After is the delay since the previous one.
	var all []launcher.PlannedFault
	var at, previousFault time.Duration // since the start of the plan
	for i, s := range steps {
		at += s.After
		if s.Command.Kind() == "" {
			continue // this step starts no fault
		}

		p := plannedFault(s.Command, q.At, plan.Companies) // q.At is not a time, but says whether to hit leaders or followers
		p.After = at - previousFault
		previousFault = at
		half := faultDuration(steps[i:]) / 2
		p.Duration = min(max(half, minMonkeyFault), maxMonkeyFault)
		all = append(all, p)
	}
	return all, nil
}

// parseMonkeyKinds parses a list of fault kinds, and checks that the monkey supports them. An empty list selects the defaults.
func parseMonkeyKinds(list string) ([]drill.Kind, error) {
	if list == "" {
		return monkeyDefaults(), nil
	}
	if err := checkFaultKinds(list); err != nil {
		return nil, err
	}
	kinds, err := drill.ParseKinds(list)
	if err != nil {
		return nil, err
	}

	for _, k := range kinds {
		if !slices.Contains(monkeyKinds(), k) {
			return nil, message.Errorf(message.InvalidArgument,
				"the monkey does not inject %s, because it runs while the cluster is in use; choose from %s, or run a drill",
				k, monkeyList())
		}
	}
	return kinds, nil
}

// takesNodeAway reports whether a fault of the monkey takes a node or one of its replicas out of service, and does not merely make it slow.
func takesNodeAway(k drill.Kind) bool {
	return k != drill.Slow && k != drill.Drop && k != drill.DiskSlow
}

// monkeyList returns monkeyKinds, separated by commas.
func monkeyList() string {
	var words []string
	for _, k := range monkeyKinds() {
		words = append(words, string(k))
	}
	return strings.Join(words, ",")
}

// checkFaultKinds rejects unknown fault kinds. Its error suggests only the kinds that the monkey supports.
func checkFaultKinds(list string) error {
	for word := range strings.SplitSeq(list, ",") {
		name, _, _ := strings.Cut(strings.TrimSpace(word), ":") // a weight may follow, as in kill:3
		if slices.Contains(drill.Kinds(), drill.Kind(name)) {
			continue
		}
		hint := ""
		if near := repl.Nearest(strings.ToLower(name), strings.Split(monkeyList(), ",")); near != "" {
			hint = "did you mean " + near + "? "
		}
		return message.Errorf(message.InvalidArgument, "unknown fault kind %s; %schoose from %s",
			message.Quote(name), hint, monkeyList())
	}
	return nil
}

// plannedFault converts a drill command to a fault. The caller sets its start time and duration. role is the user's choice
// between leaders and followers, or "" to follow the command. companies is the number of companies, without the directory.
func plannedFault(c drill.Command, role string, companies int) launcher.PlannedFault {
	// The target is the first node that the command names. A partition lists its nodes in groups, one for each side.
	var target drill.NodeRef
	if len(c.Groups) > 0 {
		target = c.Groups[0][0]
	} else {
		target = c.Nodes[0]
	}

	// The launcher chooses the actual node when it injects the fault, guided by these fields:
	//
	//   - At says whether to hit a leader or a follower. The drill's other roles leave it empty, which means any node.
	//   - Pick selects among equivalent nodes. Any number will do, so it is the victim's number.
	//   - All makes a one-way partition cut the target's messages to all other nodes, and not to only one. The drill calls that
	//     Rest.
	p := launcher.PlannedFault{
		Kind:    string(c.Kind()),
		Company: target.Company,
		Pick:    target.Victim,
		All:     c.Rest,
		Seed:    c.Seed,
	}
	switch target.Role {
	case drill.Leader:
		p.At = message.MonkeyLeaders
	case drill.Backup: // a follower
		p.At = message.MonkeyBackups
	}
	if role != "" {
		p.At = role
	}
	// If the command names no company, or the directory, choose one of the others by the victim's number.
	if p.Company == 0 && companies > 0 {
		p.Company = message.CompanyID(1 + target.Victim%companies)
	}

	// The other kinds of fault have no amount.
	switch c.Kind() {
	case drill.Drop:
		p.Amount = fmt.Sprintf("%d%%", c.Lose)
	case drill.Slow, drill.DiskSlow:
		p.Amount = c.Amount.String()
	}
	return p
}

// faultDuration returns the duration of the fault that steps[0] starts. Usually its command states the duration. Otherwise a
// later step ends the fault for the same victim, as a revive ends a kill, and the duration is the time until that step.
//
// A partition always states its duration, so a command that reaches the loop names its victim in Nodes and not in Groups.
func faultDuration(steps []drill.Step) (d time.Duration) {
	c := steps[0].Command
	if c.For > 0 {
		return c.For
	}
	if c.Memory { // no step ends it; this is the time that clients get to meet the damage
		return monkeyFlipTime
	}

	for _, s := range steps[1:] {
		d += s.After
		endsFault := len(s.Command.Nodes) == 1 && s.Command.Kind() == ""
		if endsFault && s.Command.Nodes[0].Victim == c.Nodes[0].Victim {
			break
		}
	}
	return d
}
