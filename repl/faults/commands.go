package faults

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// faultVerbs returns the commands that inject and heal faults. Package internal/core/faults parses their arguments later, where the
// number of nodes is known.
func faultVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:     "partition",
			Forms:    []string{"GROUPS [--for DURATION] [--yes]"},
			Run:      injectFault,
			Effects:  []repl.Effect{repl.NoChange},
			Does:     "cut the network between groups of nodes",
			More:     "All messages between different groups are dropped. A single group is cut off from all other nodes. With several groups, nodes that are not listed keep all their links. A>B is a one-way partition, which drops only the messages from A to B. " + confirmationHelp + networkFaultHelp,
			Examples: []string{"partition 0", "partition 0,1|2", "partition 0>1", "partition 0|1|2 --for 5s"},
		},
		{
			Name:     "slow",
			Forms:    []string{"A B DURATION [--for DURATION]"},
			Run:      injectFault,
			Effects:  []repl.Effect{repl.NoChange},
			Does:     "delay messages between two nodes, both ways",
			More:     networkFaultHelp,
			Examples: []string{"slow 0 1 50ms", "slow 0 1 50ms --for 5s"},
		},
		{
			Name:    "drop",
			Forms:   []string{"A B PERCENT [--for DURATION] [--yes]", "replies ID SHARE [--for DURATION]"},
			Run:     injectFault,
			Effects: []repl.Effect{repl.NoChange},
			Does:    "drop messages between nodes, or replies to clients",
			Each: []string{
				"drop a percentage of messages between two nodes",
				"drop a percentage of a node's replies to clients",
			},
			More:     "Messages between two nodes are dropped in both directions. " + confirmationHelp + networkFaultHelp + " `drop replies` affects clients instead: the node applies each requested change, but does not send the reply (over HTTP, it closes the connection). Reads, and commands that inject or heal faults, still get replies.",
			Examples: []string{"drop 0 1 10%", "drop 0 1 100% --for 5s", "drop replies 2 30% --for 5s"},
		},
		{
			Name:        "disk",
			Destructive: true,
			Forms:       []string{"full ID [--for DURATION]", "slow ID DURATION [--for DURATION]"},
			Run:         injectFault,
			Effects:     []repl.Effect{repl.NoChange},
			Does:        "simulate a full or slow disk on a node",
			Each: []string{
				"simulate a full disk, which stops the node",
				"delay every fsync on a node",
			},
			More:     "A node exits when its disk is full, and cannot be restarted until you run `heal`. " + onlyWithDrills,
			Examples: []string{"disk full 2", "disk slow 2 100ms", "disk slow 2 100ms --for 5s"},
		},
		{
			Name:     "clock",
			Forms:    []string{"ID OFFSET [--for DURATION]"},
			Run:      injectFault,
			Effects:  []repl.Effect{repl.NoChange},
			Does:     "skew a node's clock",
			More:     "The offset does not affect timeouts, elections, leases or locks. It affects when keys expire in the companies that the node leads, the election times shown by `leaders`, the age of unfinished transactions, and the schedule of snapshots. `status` warns of it.",
			Examples: []string{"clock 2 +2s", "clock 2 -500ms --for 5s"},
		},
		{
			Name:           "lie",
			Forms:          []string{"ID LIE [--for DURATION]"},
			Run:            injectFault,
			Effects:        []repl.Effect{repl.NoChange},
			NoAbbreviation: true,
			Does:           "make a node return false register values",
			More:           "This is a Byzantine fault with four modes. old: the node acknowledges writes, but returns the previous value. other: it returns a value that was never written. silent: it does not reply. split: it alternates between a false value, an old value and the correct value. Signed registers (`up --registers signed`) tolerate the fault, and `status` identifies the faulty node. Plain registers accept the false value, and keep it after `heal`. The node's companies are not affected. " + onlyWithDrills,
			Examples:       []string{"lie 2 silent --for 1s"},
		},
		{
			Name:        "corrupt",
			Destructive: true,
			Forms:       []string{"ID [--seed NUMBER] [--yes]"},
			Run:         corrupt,
			Effects:     []repl.Effect{repl.NoChange},
			Long:        true,
			Does:        "flip bits in a node's memory, or in a dead node's files",
			More:        "A running node flips one bit of its stored data, if possible in a company that it leads. It finds the damage when it next uses that data, or in its next periodic check, and repairs it; `status` then reports both. A dead node gets bits flipped in its files, for which an interactive shell asks for confirmation. That node then refuses to start and reports the damage; run `revive ID --wipe` to rebuild it. The same seed flips the same bits in the same data. " + onlyWithDrills,
			Examples:    []string{"corrupt 2", "corrupt 2 --seed 7"},
		},
		{
			Name:     "faults",
			Forms:    []string{""},
			Run:      listFaults,
			Effects:  []repl.Effect{repl.NoChange},
			Does:     "list active faults and their remaining time",
			More:     "Killed and paused nodes are also listed, but have no fault number. Use `revive` or `resume` to bring them back.",
			Examples: []string{"faults"},
		},
		{
			Name:     "heal",
			Forms:    []string{"[FAULT]", "disk [" + diskKinds + "]"},
			Run:      heal,
			Effects:  []repl.Effect{repl.NoChange},
			Does:     "remove all faults, or select by number or kind",
			More:     "`heal` does not restart killed nodes (use `revive`), resume paused nodes (use `resume`) or repair corrupted files.",
			Examples: []string{"heal", "heal 3", "heal partition", "heal disk full"},
		},
	}
}

const (
	confirmationHelp = "If a company would lose its majority, an interactive shell asks for confirmation. "
	networkFaultHelp = "The fault lasts until you run `heal`, even if a node is killed and revived. Faults can be combined. They end when the cluster stops, even with --data. Only traffic between nodes is affected, not traffic from this shell or the launcher. If the cluster has a topology, faults apply only to its links. Without a launcher, the nodes must have been started with --drills."
	onlyWithDrills   = "A persistent cluster (--data) rejects faults that can damage its data, unless it was started with --drills."
)

// injectFault injects the fault that the command and its arguments describe.
func injectFault(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	words := format.Map(c.Args, func(w repl.Word) string { return w.Text })
	duration, err := c.ForDuration()
	if err != nil {
		return repl.Result{}, err
	}
	if s.Options.Control == nil {
		return repl.Result{}, repl.NoLauncher("inject a fault into")
	}
	if err := s.ConfirmAbbreviation(c); err != nil { // asks if the name of a destructive command was abbreviated
		return repl.Result{}, err
	}

	fault := c.Verb.Name + " " + strings.Join(words, " ")
	if c.Verb.Name == "partition" || c.Verb.Name == "drop" {
		// CutCosts names the companies that would lose their majority with this fault. CostOf gives it a report of the cluster's
		// health, and returns "" if the shell would not ask the user anyway.
		lost := s.CostOf(c, func(r health.Report) string { return r.CutCosts(fault) })
		if lost != "" {
			if err := s.Confirm(c, "With this fault, "+lost+"."); err != nil {
				return repl.Result{}, err
			}
		}
	}

	f, err := s.Options.Control.Fault(c.Ctx, fault, duration)
	if err != nil {
		return repl.Result{}, err
	}
	keepsNodesUp := c.Verb.Name == "slow" || c.Verb.Name == "lie" || c.Verb.Name == "clock"
	if !keepsNodesUp {
		s.WatchReplacements() // a node may now count as down, so report it if its replicas move elsewhere
	}

	r := repl.Result{
		Text:   fmt.Sprintf("fault %d: %s%s\n", f.ID, f.Fault, format.TimeLeft(f)),
		Fields: []repl.Field{{"id", f.ID}, {"kind", f.Kind}, {"fault", f.Fault}},
	}
	if f.LeftMS > 0 {
		r.Fields = append(r.Fields, repl.Field{"left_ms", f.LeftMS})
	}
	if c.Verb.Name == "lie" && words[1] != "silent" { // every other mode returns false values, which only signed registers detect
		if d, err := s.Heap.Directory(c.Ctx); err == nil && !d.Settings.Signed {
			r.Note = "this cluster uses plain registers, which accept false values; to tolerate this fault, start a cluster with `dmalloc up -n 4 --registers signed`"
		}
	}
	return r, nil
}

// listFaults is `faults`.
func listFaults(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if s.Options.Control == nil {
		return repl.Result{}, repl.NoLauncher("list or heal the faults of")
	}
	all, err := s.Options.Control.Faults(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	r := faultTable("faults", all)
	r.Empty = "no faults"
	return r, nil
}

// heal removes the faults that the arguments select, or all of them.
func heal(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if s.Options.Control == nil {
		return repl.Result{}, repl.NoLauncher("heal")
	}
	var words []string
	for _, w := range c.Args {
		words = append(words, w.Text)
	}
	ended, err := s.Options.Control.Heal(c.Ctx, strings.Join(words, " "))
	if err != nil {
		return repl.Result{}, err
	}

	r := faultTable("healed", ended)
	r.Empty = "nothing to heal"
	for _, f := range ended {
		r.Text += fmt.Sprintf("ended fault %d: %s\n", f.ID, f.Fault)
	}
	// After `heal` of everything, point out what it cannot heal, such as killed and paused nodes.
	if healedAll := len(words) == 0 || words[0] == "all"; healedAll {
		if left, err := s.Options.Control.Faults(c.Ctx); err == nil && len(left) > 0 { // the note is optional
			r.Note = "still active: " + health.DescribeFaults(left, nil)
		}
	}
	return r, nil
}

// faultTable lists faults. name is their JSON field.
func faultTable(name string, all []client.Fault) repl.Result {
	r := repl.Result{
		Fields:  []repl.Field{{name, format.NonNil(all)}},
		Columns: []string{"id", "fault", "left_ms"},
		Right:   []bool{true, false, true},
	}
	for _, f := range all {
		left := ""
		if f.LeftMS > 0 {
			left = format.Plain(f.LeftMS)
		}
		id := ""
		if f.ID != 0 { // killed and paused nodes are listed too, but have no fault number
			id = format.Plain(f.ID)
		}
		r.Rows = append(r.Rows, []string{id, f.Fault, left})
	}
	return r
}

// confirmCorruption asks before a node's files are corrupted, because only a wipe ends that. A running node repairs itself, so
// it needs no more consent than a kill.
func confirmCorruption(s *repl.Shell, c *repl.Call, id message.NodeID) error {
	if !s.Asks(c) {
		return nil
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	if nodes, err := s.Options.Heap.Nodes(ctx); err == nil { // after an error, the node may be dead
		i := slices.IndexFunc(nodes, func(n client.Node) bool { return n.ID == id })
		if i < 0 {
			return message.Errorf(message.NoSuchNode, "node %s does not exist; run `nodes` to list the nodes", id)
		}
		if state := nodes[i].State; state != "dead" && state != "unknown" {
			return s.ConfirmAbbreviation(c)
		}
	}
	return s.Confirm(c, "This will corrupt the files of node "+id.String()+".")
}

// corrupt has the launcher flip a bit in the memory of a running node, or bits in the files of a dead one.
func corrupt(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	id, err := repl.ParseNode(c.Args[0].Text)
	if err != nil {
		return repl.Result{}, err
	}
	seed := uint64(0) // 0 means that none was given; the result reports the one that was used
	if w, ok := c.Option("--seed"); ok {
		seed, err = message.ParseNumber(w.Text)
		if err != nil || seed == 0 {
			return repl.Result{}, message.Errorf(message.InvalidArgument, "invalid seed %s: expected a positive integer", message.Quote(w.Text))
		}
	}

	if s.Options.Control == nil {
		return repl.Result{}, repl.NoLauncher("corrupt")
	}
	if err := confirmCorruption(s, c, id); err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	d, err := s.Options.Control.Corrupt(ctx, id, seed)
	if err != nil {
		return repl.Result{}, err
	}
	if d.Memory != nil {
		return memoryFlipResult(id, d), nil
	}

	r := repl.Result{
		Fields:  []repl.Field{{"node", id}, {"seed", d.Seed}, {"flips", format.NonNil(d.Flips)}},
		Columns: []string{"file", "offset", "bit"},
		Right:   []bool{false, true, true},
		Note:    fmt.Sprintf("flipped %s in the files of node %s (seed %d)", plural.Count(len(d.Flips), "bit"), id, d.Seed),
	}
	for _, f := range d.Flips {
		r.Rows = append(r.Rows, []string{f.File, format.Plain(f.Offset), format.Plain(f.Bit)})
	}
	return r, nil
}

// memoryFlipResult says which bit a running node has flipped, and how to watch the repair.
func memoryFlipResult(id message.NodeID, d message.Damage) repl.Result {
	flip := d.Memory
	next := "the node will find the damage in its next periodic check, or earlier if it uses that data"
	if flip.Leader && flip.Company != 0 { // not the directory, which users do not read at will
		next = "the node leads that company, so read the data to make it find the damage, or wait for its next periodic check"
	}
	address := ""
	if flip.Address != 0 {
		address = flip.Address.String()
	}
	return repl.Result{
		Fields:  []repl.Field{{"node", id}, {"seed", d.Seed}, {"flips", format.NonNil(d.Flips)}, {"memory", flip}},
		Columns: []string{"node", "seed", "company", "what", "address"},
		Rows:    [][]string{{id.String(), format.Plain(d.Seed), flip.Company.String(), flip.What, address}},
		Text:    fmt.Sprintf("%s, with seed %d\n%s\nrun `status` afterwards to see the repair\n", flip.Describe(id), d.Seed, next),
	}
}

// diskKinds are the kinds of disk faults.
const diskKinds = "full|slow"
